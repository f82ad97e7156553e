"""Runs the command line, and reads its answers and results."""
