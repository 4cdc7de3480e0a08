"""Hooks and a listener in Django, with the settings of its checklist for deployment. The workers share a database."""

import json
import os

from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.db import connection, transaction
from django.http import HttpResponse, JsonResponse
from django.urls import path
from django.views.decorators.csrf import csrf_exempt
from webhook import MACHINE, batch_of, digest_of, is_signed, is_too_new, is_whole, text_of

settings.configure(
    DEBUG=False,
    SECRET_KEY="only for this test",
    ROOT_URLCONF=__name__,
    ALLOWED_HOSTS=["shop.example"],
    SECURE_SSL_REDIRECT=True,
    SECURE_PROXY_SSL_HEADER=("HTTP_X_FORWARDED_PROTO", "https"),
    SECURE_HSTS_SECONDS=3600,
    CSRF_COOKIE_SECURE=True,
    DATA_UPLOAD_MAX_MEMORY_SIZE=2_621_440,  # the default
    MIDDLEWARE=[
        "django.middleware.security.SecurityMiddleware",
        "django.middleware.gzip.GZipMiddleware",
        "django.middleware.http.ConditionalGetMiddleware",
        "django.middleware.common.CommonMiddleware",
        "django.middleware.csrf.CsrfViewMiddleware",
        "django.middleware.clickjacking.XFrameOptionsMiddleware",
    ],
    DATABASES={
        "default": {
            "ENGINE": "django.db.backends.sqlite3",
            "NAME": os.path.join(os.environ["STATE_DIRECTORY"], "notes.db"),
            "OPTIONS": {"timeout": 60},
        }
    },
    LOGGING={
        "version": 1,
        "handlers": {"stderr": {"class": "logging.StreamHandler"}},
        "root": {"handlers": ["stderr"], "level": "ERROR"},
    },
)
application = get_wsgi_application()


def sql(statement, *values):
    with connection.cursor() as cursor:
        cursor.execute(statement, values)
        return cursor.fetchall()


sql("CREATE TABLE IF NOT EXISTS notes (id INTEGER PRIMARY KEY, text TEXT NOT NULL)")
sql("CREATE TABLE IF NOT EXISTS raft AS SELECT 0 AS position, NULL AS timestamp")
connection.close()  # The workers are forked after this.


def all_notes():
    return [text for (text,) in sql("SELECT text FROM notes ORDER BY id")]


def add(text):
    if text is None:
        return {"error": "invalid"}
    return {"id": sql("INSERT INTO notes (text) VALUES (%s) RETURNING id", text)[0][0]}


@csrf_exempt
def raft(request, name):
    # `request.body` refuses more than DATA_UPLOAD_MAX_MEMORY_SIZE.
    body = request.read()
    if not is_signed(request.method, request.path, request.headers, body):
        return HttpResponse(status=401)
    with transaction.atomic():
        # SQLite has no `select_for_update`, so a write takes the lock.
        [(position, timestamp)] = sql("UPDATE raft SET position = position RETURNING position, timestamp")
        match request.method, name:
            case "POST", "apply" | "commands":
                if (batch := batch_of(body)) is None:
                    return HttpResponse(status=400)
                after, commands = batch
                if is_too_new(request.headers, commands):
                    return HttpResponse(status=503)
                if after != position:
                    return JsonResponse({"position": position, "positionTimestamp": timestamp}, status=409)
                results = [add(text_of(entry)) for entry in commands]
                sql("UPDATE raft SET position = %s, timestamp = %s", commands[-1]["index"], commands[-1]["timestamp"])
                return JsonResponse({"results": results}) if name == "apply" else HttpResponse(status=204)
            case "GET", "position":
                return JsonResponse({"position": position, "machine": MACHINE})
            case "GET", "digest":
                return JsonResponse({"position": position, "digest": digest_of(all_notes())})
            case "POST", "snapshot":
                return JsonResponse(all_notes(), safe=False, headers={"raft-position": position})
            case "PUT", "snapshot":
                if is_too_new(request.headers):
                    return HttpResponse(status=503)
                if not is_whole(request.headers, body):
                    return HttpResponse(status=400)
                sql("DELETE FROM notes")
                for text in json.loads(body):
                    add(text)
                sql("UPDATE raft SET position = %s, timestamp = NULL", int(request.headers["raft-position"]))
                return HttpResponse(status=204)
    return HttpResponse(status=404)


urlpatterns = [path("raft/<name>", raft), path("notes", lambda _: JsonResponse(all_notes(), safe=False))]
