package main

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// step is one call of make.
type step struct {
	name string
	// suite is the row in the manual. Consecutive steps can share it, and then their measures.
	suite string
	args  []string
	// measures state how much was tested. The step counts as skipped if the first is 0.
	measures []measure
	// maySkip matches the whole names of the tests that the target is not meant to run.
	maySkip string
}

// measure counts the matches of a pattern in the output, or sums the digits in its only group.
type measure struct{ unit, pattern string }

func (s step) command() string { return "make " + strings.Join(s.args, " ") }

// row returns the arguments of make that run a row of lab/suites.mk.
func row(name string, variables ...string) []string {
	return append([]string{"suite", "NAME=" + name}, variables...)
}

func matching(all []step, pattern *regexp.Regexp) []step {
	return slices.DeleteFunc(slices.Clone(all), func(s step) bool {
		return !pattern.MatchString(s.name)
	})
}

// subtests counts the direct subtests of a test that have passed.
func subtests(unit, test string) measure { return measure{unit, `^    --- PASS: ` + test + `/`} }

// caught counts the checks of "kvorum-lab mutants run" that have caught their mutant.
func caught(unit string) measure { return measure{unit, `^(\d+) of \d+ checks caught`} }

// steps is a qualification. The benchmarks come last, when the machine has nothing else to do.
var steps = slices.Concat(suites, fuzzing(), []step{{
	name: "soak", suite: "[Soak test](#soak-test)", args: row("soak", "DURATION=2h"),
	measures: []measure{{"faults", `: round \d+: `}},
}}, benchmarks(), []step{{
	name:  "bench-interfaces",
	suite: "[Benchmark of all interfaces](../../lab/bench/RESULTS.md#interfaces)",
	args:  row("bench-interfaces", "ARGS=--write"),
	measures: []measure{
		{"targets", `^- \d+ of (\d+) targets are met`},
		{"of them met", `^- (\d+) of \d+ targets are met`},
	},
}})

var suites = []step{{
	name: "robustness", suite: "[etcd's robustness tests](#etcds-robustness-tests)",
	args: row("test-robustness"), measures: []measure{subtests("scenarios", "TestRobustness")},
	maySkip: "TestRobustnessAcrossArchitectures",
}, {
	name: "robustness-mutants", suite: "The same tests reject builds with bugs",
	args:     row("test-robustness-mutants"),
	measures: []measure{caught("builds")},
}, {
	name: "etcd-e2e", suite: "etcd's end-to-end tests", args: row("test-etcd-e2e"),
	measures: []measure{
		{"tests", `^ +all +(\d+) `},
		{"[listed exceptions](../../lab/suites/etcd/etcdsuite/README.md)", `^ +all +\d+ +(\d+) `},
	},
}, {
	name: "kube-storage", suite: "The Kubernetes API server's storage tests",
	args: row("test-kube-storage"), measures: []measure{{"tests", `^--- PASS: `}},
}, {
	name: "applications", suite: "[Applications and clients](../guides/applications.md)",
	args:     row("test-applications", "ARGS=-write-docs"),
	measures: []measure{subtests("setups", "TestApplications")},
}, {
	name: "explore", suite: "Exhaustive search, and its mutants with controls",
	args: row("explore"),
	measures: []measure{
		{"searches", `^ +--- PASS: Test(?:Histories/\S+/|EveryOrder/)`}, caught("mutants"),
	},
}, {
	name: "model", suite: "Model of the witness protocol", args: row("model"),
	measures: []measure{{"models", `^ok  `}, {"traps", `^trap  `}},
}, {
	name: "simulation", suite: "Simulation of 2,000 seeds, and its mutants with controls",
	args:     row("test-sim", "SEEDS=2000", "ARGS=-v"),
	measures: []measure{caught("mutants")},
	maySkip:  "TestUpstreamBugs", // in the record of the last qualification
}, {
	name: "sweep", suite: "[Sweep of storage errors](#storage-errors)", args: row("sim-sweep"),
	measures: []measure{
		{"runs", `^(\d+) runs in `},
		{"sites", `^\d+ stories have (\d+) sites`},
		{"expected panics", `(\d+) ended in an expected panic`},
	},
}, {
	name: "drills", suite: "Drills of the manual's procedures", args: row("drills", "ARGS=-v"),
	measures: []measure{{"cells", `^ *\d+/\d+ ok `}},
	maySkip:  "TestRestoreManyTenants|TestSimulatedDrills",
}, {
	name: "floods", suite: "Generated floods of Kubernetes resources", args: row("test-floods"),
	measures: []measure{subtests("floods", "TestGeneratedFloods")},
}, {
	name: "flood-demonstration", suite: "A flood under a real API server",
	args: row("test-flood-demonstration"),
	measures: []measure{
		{"renewals", `^kvorum: lease renewals: (\d+) `},
		{"pods", `^kvorum: pods created: (\d+) `},
		{"deletions", `^kvorum: reports with a finalizer deleted: (\d+) `},
		{"of these on etcd", `^etcd: .*: (\d+) of `},
	},
}, {
	name: "power", suite: "Power loss under load", args: row("fault-power", "CYCLES=200"),
	measures: []measure{{"cycles", `: (\d+) cycles, `}, {"power cuts", ` (\d+) member kills`}},
}, {
	name: "upgrade", suite: "Upgrades and rollbacks from the supported releases",
	args: row("test-upgrade", "KVORUM_TEST_FULL=1"), maySkip: "TestHost",
	measures: []measure{subtests("releases", "TestUpgrade")},
}, {
	name: "upgrade-host", suite: "Upgrades of programs on `host`",
	args:     row("test-upgrade-host"),
	measures: []measure{subtests("releases", "TestHost")},
}, {
	name: "systemd", suite: "[The Debian package](#deployments) under systemd",
	args:     row("test-deploy-systemd"),
	measures: []measure{{"scenarios", `ALL STEPS PASSED`}},
}}

// fuzzing returns parts that take about a quarter of an hour each, on one core.
func fuzzing() (parts []step) {
	const shards = 8
	for i := 1; i <= shards; i++ {
		parts = append(parts, step{
			name: fmt.Sprint("fuzz-", i), suite: "Fuzzing, one minute for each target",
			args: row("fuzz", "FUZZTIME=1m", "WORKERS=1", fmt.Sprintf("SHARD=%d/%d", i, shards)),
			measures: []measure{
				{"targets", `^ok  `},
				{"inputs", `^ok  \S+ (\d+) inputs`},
				{"CPU seconds", `^ok  .* \(CPU: (\d+) s\)`},
			},
		})
	}
	return parts
}

// benchmarks returns the parts of the headline benchmarks, which update the README themselves.
func benchmarks() (parts []step) {
	for i, names := range []string{
		"apiserver,put,latency,uncached", "compactions", "lists,light",
		"manykeys,manycores,undo",
	} {
		parts = append(parts, step{
			name: fmt.Sprint("bench-", i+1), suite: "[Benchmarks](performance.md)",
			args:     row("bench-headline", "ARGS=--only="+names),
			measures: []measure{{"workloads", `^ *\d+s  \S+ completed$`}},
		})
	}
	return parts
}
