"""Runs a task on a worker: loads its functions, feeds them, and reports what has happened."""
