package etcdsnap

import (
	"encoding/json"
	"fmt"
	"strconv"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/util/wire"
)

// This file reads the cluster metadata in a member's database. Only an in-place migration uses it,
// because importing a snapshot creates a new cluster.

// ClusterVersion returns the cluster version, or "" if it has not been decided.
func (r *Reader) ClusterVersion() (version string, err error) {
	err = r.each(bucketCluster, func(key, value []byte) error {
		if string(key) == clusterVersion {
			version = string(value)
		}
		return nil
	})
	return version, err
}

// clusterDowngrade is the key of the downgrade status in the "cluster" bucket.
const clusterDowngrade = "downgrade"

// downgradeInfo is the value of clusterDowngrade.
type downgradeInfo struct {
	Target  string `json:"target-version"`
	Enabled bool   `json:"enabled"`
}

// DowngradeTarget returns the target version of a downgrade in progress, or "".
func (r *Reader) DowngradeTarget() (string, error) {
	var info downgradeInfo
	if err := r.readJSON(bucketCluster, clusterDowngrade, &info); err != nil || !info.Enabled {
		return "", err
	}
	return info.Target, nil
}

// ConfState returns the Raft configuration that etcd 3.5 and later record in the database.
// After a snapshot restore it describes the old cluster until the first membership change.
func (r *Reader) ConfState() (c ConfState, err error) {
	err = r.readJSON(bucketMeta, metaConfState, &c)
	return c, err
}

// readJSON decodes one record. It leaves into unchanged if the record does not exist.
func (r *Reader) readJSON(bucket, name string, into any) error {
	return r.each(bucket, func(key, value []byte) error {
		if string(key) != name {
			return nil
		}
		if err := json.Unmarshal(value, into); err != nil {
			return fmt.Errorf("%w: %s: %w", errMalformed, name, err)
		}
		return nil
	})
}

// RemovedMembers returns the IDs of all removed members.
func (r *Reader) RemovedMembers() (ids []uint64, err error) {
	err = r.each(bucketMembersRemoved, func(key, _ []byte) error {
		id, err := strconv.ParseUint(string(key), 16, 64)
		if err != nil || id == 0 {
			return fmt.Errorf("%w: invalid ID %q of a removed member", errMalformed, key)
		}
		ids = append(ids, id)
		return nil
	})
	return ids, err
}

// Alarms returns the active alarms.
func (r *Reader) Alarms() (all []*pb.AlarmMember, err error) {
	err = r.each(bucketAlarm, func(key, _ []byte) error {
		a := &pb.AlarmMember{}
		if err := wire.UnmarshalLax(key, a); err != nil {
			return fmt.Errorf("%w: alarm %x: %w", errMalformed, key, err)
		}
		all = append(all, a)
		return nil
	})
	return all, err
}

// TxID returns the ID of the last bbolt transaction, which increases with every write.
func (r *Reader) TxID() uint64 { return r.meta.txid }
