"""Server pages: the list, the creation form, and a server's tabs."""
