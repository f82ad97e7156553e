"""Turns a flow into jobs, and runs them. This happens in the script's process."""
