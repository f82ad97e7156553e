"""Packs the functions of a job, with the user's modules and files, and hashes them."""
