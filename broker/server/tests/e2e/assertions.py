"""A pytest plugin that makes assertions outside the test files show their values. It must be loaded first."""

from pathlib import Path

import pytest

pytest.register_assert_rewrite(*(path.stem for path in Path(__file__).parent.glob("*.py")))
