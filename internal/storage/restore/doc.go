// Package restore rebuilds the store from a continuous backup archive. It is used to create the
// data directory of a member of a new cluster, to verify that a restore would succeed, and to
// replay past changes for change data capture. Recovery, which follows a loss of quorum, can also
// take its data from a surviving member.
//
// No goroutine outlives the call that started it.
package restore
