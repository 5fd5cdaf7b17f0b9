"""Checks a dashboard file against the types of the Grafana Foundation SDK.

The SDK's decoder ignores unknown fields and checks no values, so this compares its result with the file and with the type annotations.
"""

import enum
import json
import sys
import typing

from grafana_foundation_sdk.cog.encoder import JSONEncoder
from grafana_foundation_sdk.cog.plugins import register_default_plugins
from grafana_foundation_sdk.cog.runtime import UnknownDataquery
from grafana_foundation_sdk.models.dashboard import Dashboard


def lost_fields(written, decoded, path):
    """Yields the fields that did not survive decoding."""
    if isinstance(written, dict) and isinstance(decoded, dict):
        for key, value in written.items():
            yield from lost_fields(value, decoded.get(key), f"{path}.{key}")
    elif isinstance(written, list) and isinstance(decoded, list) and len(written) == len(decoded):
        for index, pair in enumerate(zip(written, decoded)):
            yield from lost_fields(*pair, f"{path}[{index}]")
    elif written != decoded:
        yield f"{path}: unknown field"


def has_type(value, hint):
    origin, arguments = typing.get_origin(hint), typing.get_args(hint)
    if origin is typing.Union:
        return any(has_type(value, option) for option in arguments)
    if origin is typing.Literal:
        return value in arguments
    if origin is list:
        return isinstance(value, list) and all(has_type(item, arguments[0]) for item in value)
    if isinstance(hint, enum.EnumMeta):
        return any(value == member.value for member in hint)
    if isinstance(value, dict) and hasattr(hint, "from_json"):
        # The SDK leaves the items of some lists undecoded.
        return not any(wrong_types(hint.from_json(value), ""))
    return isinstance(value, (int, float) if hint is float else origin or hint)


def wrong_types(value, path):
    """Yields the attributes whose values do not fit their annotations."""
    if isinstance(value, UnknownDataquery):
        yield f"{path}: unknown data source type"
    elif isinstance(value, list):
        for index, item in enumerate(value):
            yield from wrong_types(item, f"{path}[{index}]")
    elif hasattr(value, "to_json"):
        for name, hint in typing.get_type_hints(type(value)).items():
            attribute = getattr(value, name)
            if not has_type(attribute, hint):
                yield f"{path}.{name}: {attribute!r} is not {hint}"
            yield from wrong_types(attribute, f"{path}.{name}")


def problems(text):
    dashboard = Dashboard.from_json(json.loads(text))
    decoded = json.loads(JSONEncoder().encode(dashboard))
    return [*lost_fields(json.loads(text), decoded, ""), *wrong_types(dashboard, "")]


def main():
    register_default_plugins()
    with open(sys.argv[1], encoding="utf-8") as file:
        text = file.read()
    if found := problems(text):
        sys.exit("\n".join(found))
    for right, wrong in [
        ('"legendFormat"', '"legendformat"'),
        ('"fillOpacity": 8', '"fillOpacity": "8"'),
        ('"placement": "bottom"', '"placement": "below"'),
    ]:
        assert problems(text.replace(right, wrong)), f"the check misses {wrong}"


main()
