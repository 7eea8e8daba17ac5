// Package rolling tests the rolling migration against real etcd 3.5, 3.6 and 3.7 clusters.
//
// Each test runs "kvorum hammer --verify" and its own clients throughout: a writer that records
// every acknowledged write and the longest pause, a watch of all keys, and a lease that is kept
// alive. Without flags, the tests run a sample of their cases. To run all of them:
//
//	make suite NAME=test-rolling    # every version, size and method; rollbacks; member loss
//	make suite NAME=test-patroni    # a migration and a rollback under Patroni and PostgreSQL
//	make suite NAME=fault-rolling   # 20 seeded migrations, half with a kill or a partition
//
// The sample mostly waits, so run it with -parallel 8.
//
// The limit on pauses depends on the machine, so it is enforced only with -bounds. With -baseline,
// TestMigrations replaces etcd with etcd, which shows the pauses of etcd's own rolling restart.
//
// The test with a Kubernetes API server is in lab/suites/kubernetes.
package rolling
