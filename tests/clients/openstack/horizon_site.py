"""Serves an unmodified Horizon. It runs in Horizon's environment; see tools/long/horizon.sh.

    horizon_site.py compile          compiles the static files
    horizon_site.py AUTH_URL FD      serves on a listening socket

It prints a line for each error that Horizon logs or shows to its user, and for each request that
the cloud refuses.
"""

import logging
import os
import socket
import sys
import traceback
import warnings
from socketserver import ThreadingMixIn
from types import ModuleType
from wsgiref.simple_server import WSGIRequestHandler, WSGIServer

import django
import requests
from django.core.management import call_command
from django.core.wsgi import get_wsgi_application

STATIC_ROOT = os.path.join(sys.prefix, "static")


def configure(auth_url):
    settings = sys.modules["local.local_settings"] = ModuleType("local.local_settings")
    vars(settings).update(
        SECRET_KEY="test",
        ALLOWED_HOSTS=["127.0.0.1"],
        AVAILABLE_THEMES=[("default", "Default", "themes/default")],
        CACHES={"default": {"BACKEND": "django.core.cache.backends.locmem.LocMemCache"}},
        COMPRESS_OFFLINE=True,
        LOGGING={"version": 1, "disable_existing_loggers": False},
        OPENSTACK_CINDER_FEATURES={"enable_backup": True},
        OPENSTACK_ENDPOINT_TYPE="publicURL",
        OPENSTACK_KEYSTONE_URL=auth_url,
        STATIC_ROOT=STATIC_ROOT,
    )
    os.environ["DJANGO_SETTINGS_MODULE"] = "openstack_dashboard.settings"
    django.setup()
    warnings.simplefilter("ignore")  # Horizon has just enabled its own deprecation warnings


def report(*words):
    sys.stdout.write(" ".join(" ".join(map(str, words)).split())[:500] + "\n")
    sys.stdout.flush()


def origin(record):
    if not record.exc_info or not record.exc_info[2]:
        return ()
    frame = traceback.extract_tb(record.exc_info[2])[-1]
    return repr(record.exc_info[1]), f"at {frame.filename}:{frame.lineno}"


class ErrorReporter(logging.Handler):
    def emit(self, record):
        if record.levelno >= logging.ERROR or record.name == "horizon.exceptions":
            report("log:", record.getMessage(), *origin(record))


def report_refusals():
    send = requests.Session.send

    def reporting_send(session, request, **options):
        response = send(session, request, **options)
        if response.status_code >= 400:
            report(response.status_code, request.method, request.path_url, response.text)
        return response

    requests.Session.send = reporting_send


def report_error_messages():
    """Report messages at once, so that the test need not load the page that shows them."""
    from horizon import messages

    add_message = messages.add_message

    def reporting_add_message(request, level, message, *arguments, **options):
        if level >= messages.constants.ERROR:
            report("log: message:", message)
        return add_message(request, level, message, *arguments, **options)

    messages.add_message = reporting_add_message


class QuietHandler(WSGIRequestHandler):
    def log_message(self, *arguments):
        pass


class ThreadingServer(ThreadingMixIn, WSGIServer):
    daemon_threads = True


def serve(listener):
    from django.contrib.staticfiles.handlers import StaticFilesHandler
    from django.views import static

    class CompiledFiles(StaticFilesHandler):
        def serve(self, request):
            return static.serve(request, self.file_path(request.path), STATIC_ROOT)

    application = CompiledFiles(get_wsgi_application())
    logging.getLogger().addHandler(ErrorReporter())
    report_refusals()
    report_error_messages()
    server = ThreadingServer(listener.getsockname(), QuietHandler, bind_and_activate=False)
    server.socket = listener
    server.server_name, server.server_port = listener.getsockname()
    server.setup_environ()
    server.set_app(application)
    server.serve_forever()


if __name__ == "__main__":
    if sys.argv[1] == "compile":
        configure("http://127.0.0.1/identity/v3")
        call_command("collectstatic", interactive=False, verbosity=0)
        call_command("compress", verbosity=0)
    else:
        configure(sys.argv[1])
        serve(socket.socket(fileno=int(sys.argv[2])))
