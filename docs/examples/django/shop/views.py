from django.contrib.auth.models import User
from django.db import transaction
from django.http import HttpResponse

from .jobs import welcome_later


@transaction.atomic
def sign_up(request):
    user = User.objects.create_user(request.POST["name"], request.POST["email"])
    # If the cluster accepts no writes, the add raises SidecarError after its `timeout`, by default 30 seconds.
    # The user is committed by then, but the job may be missing.
    welcome_later(user)
    return HttpResponse(status=201)
