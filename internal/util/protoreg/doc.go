// Package protoreg holds the protobuf definitions that Kvorum shares with other projects: etcd's
// lock and election services, and RaftAdmin. The global registries panic on a duplicate name, so
// using them would prevent a program from linking both Kvorum and the original.
//
// Only package initializers register definitions. Afterward, the registries are safe for concurrent
// use.
package protoreg
