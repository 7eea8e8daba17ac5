apiVersion: v2
name: kvorum
description: A strongly consistent, etcd-compatible key-value store whose membership follows the replica count
type: application
version: 0.9.0
appVersion: 0.9.0
kubeVersion: ">=1.27.0-0"
home: https://github.com/kvorum/kvorum
