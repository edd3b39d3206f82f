"""Where blocks lie: open segments as files on several devices, closed ones as objects."""
