"""What a user would write without Palisade: a module for each library, which imports no other.

A peer reads the same input, and stores its answers durably. It stores no input, and proves nothing.
It keeps its models open between calls, unless `in_new_process` runs it.
"""
