"""`atoll logs`: reads the files that `atoll.log` and `atoll.access_log` write."""
