"""Reads a table into pandas, changes it, and writes it back: replace_authors.py URL"""

import sys

import pandas

authors = pandas.read_sql_table("authors", sys.argv[1])
authors["name"] = authors["name"].str.upper()
authors.to_sql("authors", sys.argv[1], if_exists="replace", index=False)
