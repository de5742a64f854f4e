"""Support code for the tests and benchmarks.

It needs only the standard library, so the benchmarks and packaging/build-pgo import it through the link bench/harness,
without an installation. The tests import it from the environment of tests/python.
"""
