"""Usage accounting without I/O: signed readings, timelines and costs."""
