// Restores: uploads a file of any size and shows the progress, and opens the next page when a job is done.

const upload = find("#snapshot-upload");
upload?.addEventListener("submit", (event) => {
  event.preventDefault();
  const fields = new FormData(upload);
  const file = fields.get("file");
  fields.set("file", file.name);
  const state = find("#upload-state");
  const button = find("button", upload);
  state.classList.remove("problem");
  const startedAt = performance.now();
  // htmx uses fetch, which does not report the progress of an upload.
  const request = new XMLHttpRequest();
  request.upload.addEventListener("progress", ({ loaded, total }) => {
    if (loaded === 0) return;
    const bytesPerSecond = (1_000 * loaded) / (performance.now() - startedAt);
    const rate = (bytesPerSecond / 1024 ** 2).toFixed(1);
    state.textContent = `${Math.floor((100 * loaded) / total)} % sent at ${rate} MiB/s, ${Math.ceil((total - loaded) / bytesPerSecond)} s left`;
  });
  request.addEventListener("loadend", () => {
    button.disabled = false;
    if (request.status === 200) return location.assign(request.responseURL);
    // Show the error in place, because loading a new page would clear the selected file.
    const reasons = request.response ? all("#problem p, .problem", request.response) : [];
    const lines = reasons.map((line) => line.textContent);
    state.classList.add("problem");
    state.textContent = `The upload failed. ${lines.join(" ") || "The connection was lost."}`;
  });
  request.open("POST", upload.action);
  request.responseType = "document";
  request.setRequestHeader("content-type", "application/octet-stream");
  request.setRequestHeader("keelson-form", new URLSearchParams(fields).toString());
  request.send(file);
  button.disabled = true;
});

function openNextPage() {
  const link = find("[data-next-page] a");
  if (!link) return;
  document.removeEventListener("htmx:after:swap", openNextPage);
  location.replace(link.href);
}
document.addEventListener("htmx:after:swap", openNextPage);
openNextPage();
