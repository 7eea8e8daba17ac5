// Package config parses the flags of a member and converts them to a node.Config.
//
// One table, returned by Flags, defines the name, kind, default and help text of every flag, and
// the field that takes its value. Load reads the command line, the environment and the
// configuration file into a Config as etcd does, and reports invalid values. NodeConfig sets the
// fields, converts the flags that have none, and validates the combination of values.
//
// A flag overrides KVORUM_NAME, which overrides ETCD_NAME. As in etcd, a configuration file
// disables etcd's flags and variables; Kvorum's own options still apply unless the file sets them.
// The values of a Config do not change after Load.
//
// Every flag of etcd 3.5, 3.6 and 3.7 is accepted. The table holds those of 3.7, with etcd's
// defaults. A setting either takes effect or causes a warning. The flag reference in
// docs/reference/configuration.md is generated from the table.
package config
