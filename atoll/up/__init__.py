"""`atoll up`: its flags, its certificate, and the screen that it prints once the cloud answers."""
