"""The types of the data and the result of a job, as in `Queue[Mail, Receipt]`."""

import sys
from typing import Any, TypeVar

if sys.version_info >= (3, 13):
    Data = TypeVar("Data", default=Any)
    Result = TypeVar("Result", default=Any)
else:
    Data = TypeVar("Data")
    Result = TypeVar("Result")
