package level

// Max is the highest level that this release supports.
const Max = 6

// Release 0.2.0 introduced level 1.
const (
	Autopilot   = 1 // autopilot
	Witness     = 1 // witnesses
	Attribution = 1 // attribution of changes, and prefix quotas
	Pipelining  = 1 // pipelined replication
	PeerReports = 1 // fair scheduling across members
)

// Release 0.3.0 introduced level 2.
const (
	Catalog       = 2 // logical clusters
	QuotaDeletion = 2 // deletion of Kubernetes objects under a full quota
	MountSources  = 2 // detection of unmounted disks in containers
	Summaries     = 2 // key summaries for faster restarts
	Compression   = 2 // compression of large writes
)

// Release 0.4.0 introduced level 3.
const (
	ClusterSettings = 3 // root passwords, changes, witnesses and restores of logical clusters
)

// Release 0.5.0 introduced level 4.
const (
	SegmentNames    = 4 // Raft log segments named `*.seg` instead of `*.log`
	GrantIndex      = 4 // safe reuse of the ID of an expiring lease
	SignOuts        = 4 // sign-outs in snapshots
	ClusterMachines = 4 // restores of logical clusters while a machine is down
)

// Release 0.7.0 introduced level 5.
const (
	LeaseHandover = 5 // the remaining TTLs of leases across a leadership transfer
	Revocations   = 5 // certificate revocations in the continuous backup
)

// Release 0.9.0 introduced level 6.
const (
	CompressedObjects = 6 // deletion of compressed Kubernetes objects under a full quota
	ClusterTime       = 6 // timestamps from the median of the members' clocks
	HistoryIndex      = 6 // the index of compacted history in the archive
)
