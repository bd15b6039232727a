apiVersion: v2
name: keelson
description: A Keelson cluster (etcd v3 API) with automatic bootstrapping, scaling and repair
type: application
version: 0.8.0
appVersion: "0.8.0"
kubeVersion: ">=1.25.0-0"
keywords: [etcd, key-value, raft]
