"""Groups of volumes, by their present API and their older one."""
