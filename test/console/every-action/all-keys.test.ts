/** The actions on keys and on the store, under every disturbance. */
import { testRows } from "./driver";
import { keyRows } from "./rows/keys";
import { storeRows } from "./rows/store";
import { World } from "./world";

testRows(new World("single"), { ...keyRows, ...storeRows });
