"""The Swift front door: OpenStack Object Storage API v1 as an ASGI application.

The reference for its behaviour is OpenStack Swift itself with its standard pipeline (gatekeeper,
healthcheck, listing_formats, tempauth, copy, proxy-server). Missing features are refused with 501,
and `/info` does not name them; docs/reference/swift.md lists them.
"""
