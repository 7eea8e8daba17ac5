package health

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
)

// MaxRevoked limits Accepted.Revoked. "kvorum init" adds about two entries for each certificate.
const MaxRevoked = 1 << 15

// Accepted describes the credentials that are in effect on a member.
type Accepted struct {
	// Revoked has the entries that the member enforces on all ports, in hexadecimal.
	Revoked []string `json:",omitempty"`
	// CAs has the Fingerprint of each trusted CA. It is empty without --shared-crl-file.
	CAs []string `json:",omitempty"`
	// ArchiveKeys has the Fingerprint of each public key for which new backups are encrypted.
	ArchiveKeys []string `json:",omitempty"`
}

// Fingerprint identifies a certificate in DER, or a public key. The key itself stays out of
// reports, because it suffices to forge a backup.
func Fingerprint(data []byte) string { return fmt.Sprintf("%x", sha256.Sum256(data)) }

// Withdrawn lists the credentials that a directory from "kvorum init" has withdrawn, in the form of
// Accepted. Members that agree with each other can all lack such a change.
type Withdrawn struct {
	Revoked, CAs, ArchiveKeys []string
	// Rebuilt is set if the directory cannot revoke what CAs have issued to clients.
	Rebuilt bool
	// Unrevoked names the clients with certificates that are valid while one of CAs is trusted.
	Unrevoked []string
	// CurrentCAs has the CAs that the directory still trusts.
	CurrentCAs []string
	// Step names the step of a CA rotation in progress. StepCAs has the content of each of its CA
	// files, whose order differs between the steps.
	Step    string
	StepCAs [][]string
}

// Check returns an observation for each kind of withdrawn credential that a member still accepts.
func (w Withdrawn) Check(a Accepted) []Observation {
	trustsRetiredCA := overlap(a.CAs, w.CAs)
	if len(a.CAs) > 0 && !trustsRetiredCA && !overlap(a.CAs, w.CurrentCAs) {
		return nil // flags have selected another cluster than that of admin.env
	}
	enforced := slices.Sorted(slices.Values(a.Revoked))
	lacksEntry := slices.ContainsFunc(w.Revoked, func(entry string) bool {
		_, found := slices.BinarySearch(enforced, entry)
		return !found
	})
	ca := "it trusts a CA that a rotation has retired"
	const untilFinish = " until it has the files of --rotate-ca finish"
	if len(w.Unrevoked) > 0 {
		ca = "it accepts the earlier certificates of " + strings.Join(w.Unrevoked, ", ") +
			untilFinish
	} else if w.Rebuilt {
		ca = "it accepts all client certificates from before the rebuild" + untilFinish
	}
	return slices.Concat(
		w.checkStep(a),
		when(lacksEntry, StillAccepted, "it accepts revoked certificates"),
		when(trustsRetiredCA, StillAccepted, ca),
		when(overlap(a.ArchiveKeys, w.ArchiveKeys), StillAccepted,
			"it encrypts new backups for a retired archive key"))
}

// checkStep reports a member that lacks the current step of a CA rotation. That is only a warning:
// no protection is lacking, but the next step must wait.
func (w Withdrawn) checkStep(a Accepted) []Observation {
	installed := strings.Join(a.CAs, " ")
	isMissing := func(cas []string) bool {
		return !strings.Contains(installed, strings.Join(cas, " "))
	}
	if len(a.CAs) == 0 || !slices.ContainsFunc(w.StepCAs, isMissing) {
		return nil
	}
	return []Observation{{
		Code: StillAccepted, Severity: Warning,
		Detail: "it lacks the files of --rotate-ca " + w.Step + ", which the next step requires",
	}}
}

func overlap(a, b []string) bool {
	return slices.ContainsFunc(a, func(s string) bool { return slices.Contains(b, s) })
}
