/** Provides a program that records and validates histories with the package `robustness` of etcd's tests. */
import { etcdModule, goTool } from "./go";

export const robustnessTool = goTool("etcd-robustness", etcdModule, "robustness");
