"""Can A reach B? `walk` follows a packet and its reply through the tables; `remedies` mend."""
