package robustness

import (
	"context"
	"errors"
	"strings"

	"github.com/kvorum/kvorum/lab/harness"
)

const logicalName = "tenant"

// createLogical creates a logical cluster, and points every member's endpoint at its port.
func (r *run) createLogical() {
	for _, m := range r.Members {
		r.UntilTrue("the feature level allows logical clusters", func() bool {
			level, _ := m.Metric(r.Ctx, "kvorum_feature_level")
			return level >= 2
		})
	}
	port := harness.Port(r.T)
	r.manageLogical("create", "--port="+port)
	for _, m := range r.Members {
		host, _, _ := strings.Cut(m.Client, ":")
		m.Via = r.URL(host + ":" + port)
		r.AwaitServing(m)
	}
}

// moveLogical moves the logical cluster's leader to the only machine that has no member.
func moveLogical(r *run) {
	var leader string
	r.Until("the logical cluster has a leader", func(ctx context.Context) error {
		client := r.Members[0].Etcd()
		status, err := client.Status(ctx, r.Members[0].Endpoint())
		if err != nil {
			return err
		}
		list, err := client.MemberList(ctx)
		if err != nil {
			return err
		}
		for _, m := range list.Members {
			if m.ID == status.Leader {
				leader = m.Name
				return nil
			}
		}
		return errors.New("no leader")
	})
	var machines []string
	for _, m := range r.Members {
		if m.Name != leader {
			machines = append(machines, m.Name)
		}
	}
	r.manageLogical("move", "--to="+strings.Join(machines, ","))
}

// manageLogical runs a subcommand of "kvorum cluster" on the logical cluster.
func (r *run) manageLogical(subcommand, flag string) {
	_, err := r.Run(r.kvorum, "cluster", subcommand, logicalName, flag,
		"--endpoints="+strings.Join(r.Addresses(), ","))
	must(r.T, err)
}
