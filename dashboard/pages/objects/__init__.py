"""Object storage pages: buckets, folders, object details, uploads and downloads."""
