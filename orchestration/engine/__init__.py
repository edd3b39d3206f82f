"""The engine: converges each stack to its template, and resumes after a crash."""
