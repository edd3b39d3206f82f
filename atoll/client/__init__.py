"""Clients of the cloud's own APIs.

session.py   for commands: logs in with the OS_* variables, and sends requests over HTTP
internal.py  for services: calls another service within the process, with a user's token
errors.py    finds the message in an error response, whichever API it comes from
"""
