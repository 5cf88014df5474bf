"""Tags and OpenTelemetry spans. A call has a span only within a span that is being recorded."""

import contextlib
import sys
import urllib.parse
from collections.abc import Iterator
from contextvars import ContextVar
from typing import Any

from ._errors import InvalidError

# A gateway cuts a tag after this many bytes. As many characters keep its header short.
MAX_TAG = 64
# A program that traces has imported this module. Other programs need not install it, nor wait for its import.
API = "opentelemetry.trace"
NO_SPAN = contextlib.nullcontext()

_tag = ContextVar("shoal.tag", default="")


@contextlib.contextmanager
def tag(text: str) -> Iterator[None]:
    """Gives the calls of a with block a tag, such as "checkout", by which administrators recognize them.

    It applies to the present thread or task. Logs do not hide a tag, so it must not contain personal data.
    """
    if not isinstance(text, str):
        raise InvalidError(f"a tag is a str, not {type(text).__name__}")
    with _tag.set(text[:MAX_TAG].encode(errors="replace").decode()):
        yield


def _recording_span() -> Any:
    get = getattr(sys.modules.get(API), "get_current_span", None)  # another thread may still be importing the module
    current = get and get()
    return current if current is not None and current.is_recording() else None


def span(name: str, attempt: int = 0) -> contextlib.AbstractContextManager[None]:
    return NO_SPAN if _recording_span() is None else _span(name, attempt)


@contextlib.contextmanager
def _span(name: str, attempt: int) -> Iterator[None]:
    api = sys.modules[API]
    attributes = {key: value for key, value in (("shoal.tag", _tag.get()), ("shoal.attempt", attempt)) if value}
    with api.get_tracer("shoal").start_as_current_span(
        f"shoal.{name}", attributes=attributes, record_exception=False, set_status_on_exception=False
    ) as current:
        try:
            yield
        except Exception as error:
            current.set_attribute("error.type", type(error).__name__)
            current.set_status(api.StatusCode.ERROR, str(error))
            raise


def headers() -> dict[str, str]:
    """Returns the headers that pass the tag and the trace on to a gateway."""
    found = {}
    if text := _tag.get():
        found["Shoal-Tag"] = urllib.parse.quote(text)
    if (current := _recording_span()) is not None:
        ids = current.get_span_context()
        found["traceparent"] = f"00-{ids.trace_id:032x}-{ids.span_id:016x}-{ids.trace_flags:02x}"
    return found
