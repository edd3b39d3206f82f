"""Clients of the cloud's own APIs.

session.py   for commands: logs in with the OS_* variables, and sends requests over HTTP
internal.py  for services: calls another service within the process, with a user's token
glance.py    for commands: the Images API; image_upload.py uploads files to it
launch.py    the defaults of a new server, for `atoll launch` and the dashboard
errors.py    finds the message in an error response, whichever API it comes from
"""
