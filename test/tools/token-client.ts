/** Provides a program that uses etcd's Go client with a token file. */
import { etcdModule, goTool } from "./go";

export const tokenClientTool = goTool("token-client", etcdModule, "token-client");
