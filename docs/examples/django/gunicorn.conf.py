# Runs the jobs inside gunicorn, which suits a small site. For heavy jobs, use `python manage.py worker` instead.
# Keep gunicorn's `graceful_timeout` and `timeout` at 30 seconds or more, so that running jobs get their grace period.


# Workers stay with the parent process after a fork, so each child starts its own.
def post_worker_init(worker):
    from shop import jobs

    jobs.start_worker()
