"""A Django backend: `"ENGINE": "syncline.django"`, with the address of a database as `NAME`.

It is Django's SQLite backend on this package's driver. The node has the SQL functions that Django
otherwise registers in Python, so the SQL is the same.
"""
