"""The native read path of real stores, compared with the Python path and with its promises."""
