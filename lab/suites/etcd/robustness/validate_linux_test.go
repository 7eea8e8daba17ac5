package robustness

import (
	"flag"
	"fmt"
	"path/filepath"
	"slices"
	"testing"

	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/report"
	"go.etcd.io/etcd/tests/v3/robustness/validate"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest"
)

var reportFlag = flag.String("report", "", "`directory` that a run has kept, to validate again")

// TestSavedReport validates the history of a run that failed or had no verdict.
func TestSavedReport(t *testing.T) {
	if *reportFlag == "" {
		t.Skip("SKIPPED: requires -report")
	}
	dir := filepath.Join(*reportFlag, "report")
	reports, err := report.LoadClientReports(dir)
	must(t, err)
	persisted, err := report.LoadClusterPersistedRequests(zap.NewNop(), dir)
	must(t, err)
	traffic, err := report.LoadTrafficDetail(dir)
	must(t, err)
	must(t, validateHistory(t, traffic.ExpectUniqueRevision, reports, persisted).Error())
}

// validateHistory runs etcd's validation, and fails the test if that has left something out.
func validateHistory(
	t testing.TB, uniqueRevisions bool, reports []report.ClientReport,
	persisted []model.EtcdRequest,
) validate.RobustnessResult {
	result := validate.ValidateAndReturnVisualize(
		zaptest.NewLogger(t, zaptest.Level(zap.WarnLevel)),
		validate.Config{ExpectRevisionUnique: uniqueRevisions},
		withoutLostWrites(reports, persisted), persisted, *checkFlag)
	if result.Error() == nil && (result.Watch.Status != validate.Success ||
		result.Serializable.Status != validate.Success) {
		t.Fatal("the validation skipped the watches or the reads of past revisions")
	}
	if kinds := alwaysFailed(reports); len(kinds) > 0 {
		t.Errorf("no request of these kinds succeeded, so they were not validated: %q", kinds)
	}
	return result
}

// withoutLostWrites removes the failed transactions that the log does not have. That makes the
// check stricter, because they can no longer explain any result. etcd does the same, but keeps a
// transaction if any other one has deleted the same key. The checker then tries it at every later
// point in time, and a few of them make it time out.
func withoutLostWrites(
	reports []report.ClientReport, persisted []model.EtcdRequest,
) []report.ClientReport {
	logged := map[string]bool{"": true}
	for _, request := range persisted {
		logged[writesOf(request)] = true
	}
	filtered := slices.Clone(reports)
	for i, r := range reports {
		filtered[i].KeyValue = nil
		for _, op := range r.KeyValue {
			if op.Output.(model.MaybeEtcdResponse).Error == "" ||
				logged[writesOf(op.Input.(model.EtcdRequest))] {
				filtered[i].KeyValue = append(filtered[i].KeyValue, op)
			}
		}
	}
	return filtered
}

// writesOf describes the conditions and the writes of a transaction. It returns "" for other
// requests.
func writesOf(request model.EtcdRequest) string {
	if request.Type != model.Txn {
		return ""
	}
	text := fmt.Sprint(request.Txn.Conditions)
	for _, op := range request.Txn.AllOperations() {
		text += fmt.Sprintln(op.Type, op.Put.Key, op.Put.Value, op.Delete.Key)
	}
	return text
}

func (r *run) validate(
	w workload, reports []report.ClientReport, log *mergedLog,
) validate.RobustnessResult {
	merged := filepath.Join(r.Dir, "merged")
	persisted, err := log.persistedRequests(r.voters, merged)
	must(r.T, err)
	unique := w.traffic.ExpectUniqueRevision()
	result := validateHistory(r.T, unique, reports, persisted)
	var operations, failed, events int
	for _, client := range reports {
		operations += len(client.KeyValue)
		for _, op := range client.KeyValue {
			if op.Output.(model.MaybeEtcdResponse).Error != "" {
				failed++
			}
		}
		events += client.WatchEventCount()
	}
	r.T.Logf("%s: %d operations (%d failed), %d persisted requests, %d watch events", w.name,
		operations, failed, len(persisted), events)
	if result.Error() != nil { // save the history in the format of etcd's reports
		saved, err := report.NewTestReport(zap.NewNop(), filepath.Join(r.Dir, "report"),
			map[string]string{"merged": merged},
			&report.TrafficDetail{ExpectUniqueRevision: unique})
		must(r.T, err)
		r.KeepDir = timedOut(result) // a repetition says nothing about this history
		saved.SetClientReports(reports)
		must(r.T, saved.SaveEtcdData())
	}
	return result
}

// alwaysFailed returns the kinds of request that were sent repeatedly and never succeeded. The
// validation accepts any failure. etcd also requires a minimum rate, which depends on the machine.
func alwaysFailed(reports []report.ClientReport) (kinds []string) {
	const minAttempts = 10
	attempts, succeeded := map[string]int{}, map[string]bool{}
	for _, r := range reports {
		for _, op := range r.KeyValue {
			request := op.Input.(model.EtcdRequest)
			kind := string(request.Type)
			if request.Type == model.Range && request.Range.Revision != 0 {
				kind += " at a revision"
			}
			attempts[kind]++
			succeeded[kind] = succeeded[kind] || op.Output.(model.MaybeEtcdResponse).Error == ""
		}
	}
	for kind, n := range attempts {
		if n >= minAttempts && !succeeded[kind] {
			kinds = append(kinds, kind)
		}
	}
	return kinds
}

func timedOut(result validate.RobustnessResult) bool {
	status := result.Linearization.Status
	return status == validate.Timeout || status == validate.DeadlineExceeded
}
