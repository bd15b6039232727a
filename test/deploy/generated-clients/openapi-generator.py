"""Calls each operation that does not use JSON, with the defaults of OpenAPI Generator's Python client."""

import sys
import time
from pathlib import Path

from openapi_client import ApiClient, Configuration, Job, KeysApi, ListsApi, MaintenanceApi

client = ApiClient(Configuration(sys.argv[1]))
keys, lists, maintenance = KeysApi(client), ListsApi(client), MaintenanceApi(client)
value = b'\xff\x00"a"'


def finished(job_id: str) -> Job:
    while (job := maintenance.get_job(job_id)).state == "running":
        time.sleep(0.05)
    assert job.state == "done", job
    return job


# The manual warns that a string is a file name.
Path("value.txt").write_text("from a file")
keys.put_key("app/a b", body="value.txt")
assert keys.get_key("app/a b") == b"from a file"
keys.put_key("app/a b", body=value)
assert keys.get_key("app/a b") == value
keys.put_key64("_w", body=b"", ttl=600)
assert keys.get_key64("_w") == b""
assert [item.key for item in lists.list_keys(prefix="app/").keys] == ["app/a b"]

for file_format in [None, "ndjson", "json", "yaml"]:
    exported = lists.export_keys(prefix="app/", format=file_format)
    keys.delete_key("app/a b")
    finished(lists.import_keys(exported).job)
    assert keys.get_key("app/a b") == value

name = finished(maintenance.take_snapshot().id).to_dict()["result"]["name"]
preview = maintenance.upload_preview(maintenance.download_snapshot(name))
finished(preview.job)
assert maintenance.get_preview_value(preview.id, key="app/a b") == value
maintenance.delete_preview(preview.id)

snapshot = maintenance.save_snapshot()
keys.delete_key("app/a b")
maintenance.confirm_restore(maintenance.restore_snapshot(snapshot).id)
assert keys.get_key("app/a b") == value
print("done")
