"""What networks do: functions of one transaction, which know no HTTP.

Each takes a `Work` first. What it changes for hosts it marks by `Work.touch`; `hosts` decides who
has to hear of that, and computes their documents from the tables.
"""
