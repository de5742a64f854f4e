"""Support code for the tests and benchmarks.

It needs only the standard library and is next to the benchmarks, so that they and packaging/build-pgo run without an
installation. The tests import it from the environment of tests/python.
"""
