// Package installers tests the container images with the programs that install etcd. It contains
// only tests, which require Linux with user namespaces.
//
// The tests build the images with tools/images, unpack them, and run each container in a chroot
// with a read-only root file system (see lab/harness/fakekubelet). Each member has its own
// network namespace. A test replays one installer's command line, user, probes, API calls and file
// operations, as found in the installer's source. It starts with a real etcd.
//
//	go test ./installers                          all replays
//	go test ./installers -args -images=DIR        use the archives that "make images" wrote to DIR
//	go test ./installers -args -kubeadm=DIR       also run DIR/kubeadm and DIR/kube-apiserver
//
// docs/getting-started/installers.md has the recipes and the installers' versions.
package installers
