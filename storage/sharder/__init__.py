"""The sharder: splits large containers into ranges of names, and merges small ranges."""
