"""The commands for people who use servers; `commands` declares them."""
