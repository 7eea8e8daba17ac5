package server

import "github.com/kvorum/kvorum/internal/cluster/bootstrap"

// LogPosition reports how recent this member's data is. It needs no quorum.
func (s *Server) LogPosition() bootstrap.LogPosition {
	log, table := s.member.LogStatus(), s.store.MemberTable()
	var hosted map[uint64]bootstrap.ClusterPosition
	if s.cfg.Hosted != nil {
		hosted = s.cfg.Hosted.Positions()
	}
	return bootstrap.LogPosition{
		Cluster: s.cluster, Member: uint64(s.id), Index: uint64(log.Last),
		Term: uint64(log.LastTerm), Revision: s.store.Revision(), Clusters: hosted,
		Corrupt: checkerCluster{s}.IsCorrupt(s.id), History: s.histories.Own(),
		Damaged: s.store.Damage().Err != nil, LogDamaged: s.integrity.LogDamage() != nil,
		Removed: table.RemovedIDs(), Lineage: table.Lineage,
	}
}
