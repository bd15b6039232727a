/** Keelson with the modules that `preloading.ts` would otherwise preload. Each is inactive without its variables. */
import "./leaping-clock";
import "../faults/everything/outside/directory-preload";
import "../../src/main";
