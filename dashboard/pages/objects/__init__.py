"""Objects: buckets, their folders, single objects, and the way of bytes in and out."""
