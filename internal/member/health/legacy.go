package health

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/client/clusterspb"
	"github.com/kvorum/kvorum/client/memberspb"
)

// etcd and Kvorum up to 0.3.0 send no Member. This file derives one from what they do send.

// FromStatus describes the member that sent a status.
func FromStatus(s *pb.StatusResponse) Member {
	if m := Attached(s).Member; m != nil {
		return *m
	}
	id := s.GetHeader().GetMemberId()
	m := Member{
		ID: hex(id), Running: true, Learner: s.IsLearner, Leads: s.Leader == id,
		HasLeader: s.Leader != 0, Version: memberspb.VersionOf(s),
		Archive: optional(memberspb.ArchiveOf(s)), Witness: optional(memberspb.WitnessOf(s)),
		Audited: optional(memberspb.AuditedOf(s)),
	}
	history, _ := memberspb.HistoryOf(s)
	m.Conflicts = history.Conflicts
	for _, peer := range memberspb.DisconnectedOf(s) {
		m.Disconnected = append(m.Disconnected, hex(peer))
	}
	for _, text := range append(slices.Clone(s.Errors), memberspb.WarningOf(s)) {
		m.ObserveText(text)
	}
	return m
}

// FromLogicalMember describes a running member of a logical cluster.
func FromLogicalMember(l *clusterspb.LogicalMember) Member {
	m := Member{
		ID: hex(l.Id), Name: l.Machine, Running: true, Leads: l.Role == "leader",
		Learner: l.Role == "learner", Joining: l.Role == "learner", HasLeader: l.HasLeader,
		Starting: !l.Ready, Confirmed: l.Ready && l.HasLeader,
	}
	for _, text := range l.Problems {
		m.ObserveText(text)
	}
	return m
}

// FromLogicalCluster describes a logical cluster that has not been deleted.
func FromLogicalCluster(c *clusterspb.LogicalCluster) Store {
	s := Store{
		Name: c.GetSettings().GetName(), Machines: c.Machines,
		Creating: c.State == clusterspb.StateCreating, Changing: c.State == clusterspb.StateMoving,
	}
	for _, m := range c.Members {
		member := FromLogicalMember(m)
		if m.Id == 0 {
			member = Absent(m.Machine, CopyMissing, "its member is "+m.Role)
			member.Stopped = true
		}
		s.Members = append(s.Members, member)
	}
	for _, name := range c.Machines {
		if !s.any(func(m Member) bool { return m.Name == name }) {
			s.Members = append(s.Members, Absent(name, CopyMissing, "the machine does not respond"))
		}
	}
	stopped := rows[BackupStopped].texts[ClusterProblems]
	for i, m := range s.Members {
		if slices.Contains(c.Problems, m.Name+": "+stopped) {
			s.Members[i].Observe(Observation{Code: BackupStopped})
		}
	}
	return s
}

// ObserveText adds the observation that a text of an Output stands for. It ignores "".
func (m *Member) ObserveText(text string) {
	if text != "" {
		m.Observe(parse(text))
	}
}

// LeavesMemberIntact reports whether an error in etcd's status is about a limit or a flag, so that
// replacing the member would not help.
func LeavesMemberIntact(statusError string) bool {
	return slices.Contains(
		[]Code{MemoryExceeded, LeasesExhausted, StreamsExhausted, ForcedNewCluster},
		parse(statusError).Code)
}

func parse(text string) Observation {
	var id uint64
	var alarm string
	if _, err := fmt.Sscanf(text, "memberID:%d alarm:%s", &id, &alarm); err == nil {
		return Alarm(id, alarm)
	}
	for _, r := range table {
		for _, out := range []Output{StatusErrors, MemberProblems} {
			before, after, hasDetail := strings.Cut(r.texts[out], "{detail}")
			rest, starts := strings.CutPrefix(text, before)
			detail, ends := strings.CutSuffix(rest, after)
			if before != "" && starts && ends && hasDetail == (detail != "") {
				return Observation{Code: r.code, Detail: detail}
			}
		}
	}
	return Observation{Code: OtherError, Detail: text}
}

// Alarm returns the observation of one of etcd's alarms.
func Alarm(member uint64, kind string) Observation {
	o := Observation{Code: UnknownAlarm, Subject: hex(member), Detail: kind}
	switch kind {
	case pb.AlarmType_NOSPACE.String():
		o.Code = NoSpace
	case pb.AlarmType_CORRUPT.String():
		o.Code = Corrupt
	}
	return o
}

func hex(id uint64) string { return strconv.FormatUint(id, 16) }

func optional[T any](value T, ok bool) *T {
	if !ok {
		return nil
	}
	return &value
}
