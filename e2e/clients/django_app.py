"""A Django site with an object store and `git http-backend`. Like any WSGI site, it reads only Content-Length bytes."""

import os
import subprocess
from email.parser import BytesHeaderParser

from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.http import HttpResponse
from django.urls import path

objects = {}


def store(request, key):
    if request.method == "PUT":
        objects[key] = request.body
        return HttpResponse()
    return HttpResponse(objects[key])


def git(request, rest):
    """Runs the CGI program (RFC 3875) on the repositories in the working directory."""
    variables = {name: value for name, value in request.META.items() if name.isupper() and isinstance(value, str)}
    variables |= {"PATH_INFO": f"/{rest}", "GIT_PROJECT_ROOT": ".", "GIT_HTTP_EXPORT_ALL": "1", "REMOTE_USER": "test"}
    output = subprocess.check_output(["git", "http-backend"], input=request.body, env=os.environ | variables)
    head, _, body = output.partition(b"\r\n\r\n")
    headers = dict(BytesHeaderParser().parsebytes(head))
    return HttpResponse(body, status=int(headers.pop("Status", "200")[:3]), headers=headers)


urlpatterns = [path("bucket/<key>", store), path("git/<path:rest>", git)]
settings.configure(ROOT_URLCONF=__name__, ALLOWED_HOSTS=["*"], DATA_UPLOAD_MAX_MEMORY_SIZE=None)
application = get_wsgi_application()
