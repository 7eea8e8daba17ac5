//go:build e2e

package main

import _ "go.etcd.io/etcd/tests/v3/e2e" // keeps the test module in go.mod
