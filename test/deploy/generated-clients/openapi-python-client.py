"""Calls each operation that does not use JSON, with the defaults of openapi-python-client."""

import sys
import time
from io import BytesIO

from keelson_api import Client
from keelson_api.api.keys import delete_key, get_key, get_key_64, put_key, put_key_64
from keelson_api.api.lists import export_keys, import_keys, list_keys
from keelson_api.api.maintenance import (
    confirm_restore,
    delete_preview,
    download_snapshot,
    get_job,
    get_preview_value,
    restore_snapshot,
    save_snapshot,
    take_snapshot,
    upload_preview,
)
from keelson_api.models import ExportKeysFormat, Job
from keelson_api.types import File

client = Client(sys.argv[1])
value = b'\xff\x00"a"'


def finished(job_id: str) -> Job:
    while (job := get_job.sync(job_id, client=client)).state == "running":
        time.sleep(0.05)
    assert job.state == "done", job
    return job


def stored() -> bytes:
    return get_key.sync("app/a b", client=client).payload.read()


put_key.sync("app/a b", client=client, body=File(BytesIO(value)))
assert stored() == value
put_key_64.sync("_w", client=client, body=File(BytesIO(b"")), ttl=600)
assert get_key_64.sync("_w", client=client).payload.read() == b""
assert [item.key for item in list_keys.sync(client=client, prefix="app/").keys] == ["app/a b"]

for options in [{}, *({"format_": one} for one in ExportKeysFormat)]:
    exported = export_keys.sync(client=client, prefix="app/", **options)
    delete_key.sync("app/a b", client=client)
    finished(import_keys.sync(client=client, body=exported).job)
    assert stored() == value

name = finished(take_snapshot.sync(client=client).id).to_dict()["result"]["name"]
preview = upload_preview.sync(client=client, body=download_snapshot.sync(name, client=client))
finished(preview.job)
assert get_preview_value.sync(preview.id, client=client, key="app/a b").payload.read() == value
delete_preview.sync(preview.id, client=client)

snapshot = save_snapshot.sync(client=client)
delete_key.sync("app/a b", client=client)
confirm_restore.sync(restore_snapshot.sync(client=client, body=snapshot).id, client=client)
assert stored() == value
print("done")
