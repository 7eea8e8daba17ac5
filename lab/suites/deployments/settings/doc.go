// Package settings checks that a new member starts with the settings that real installers write.
// It contains only tests. The table is testdata/settings.yaml.
//
// A member with data skips several startup checks, so an upgraded cluster would notice a wrong
// refusal only when it loses a volume. Add a row before you add a refusal that etcd does not have.
//
// Package lab/suites/deployments/installers replays the later steps of some of these installers,
// with container images and a real etcd.
package settings
