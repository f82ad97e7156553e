"""Reads the files of pip, uv and Poetry, and packs a program that installs their packages."""
