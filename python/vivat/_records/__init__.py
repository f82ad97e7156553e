"""Converts records to and from lines, Arrow and pandas, without changing a value."""
