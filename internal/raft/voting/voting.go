package voting

// Quorum returns the number of votes that form a quorum of n voters, including a witness.
func Quorum(n int) int { return n/2 + 1 }

// IsWitnessUseful reports whether a witness helps a group with this number of voters.
func IsWitnessUseful(voters int) bool { return voters == 2 || voters == 4 }

// The states of a witness that does not vote. Those of one that votes are the names of
// replica.WitnessStatus.Health.
const (
	// WitnessPending means that a witness is requested but has not been added.
	WitnessPending = "pending"
	// WitnessSuspended means that the number of voters is neither two nor four.
	WitnessSuspended = "suspended"
	// WitnessRemoved means that the witness was removed, but the member still has --witness.
	WitnessRemoved = "removed"
)

// WitnessNotAddedYet is the problem of a pending witness for which nothing has failed.
const WitnessNotAddedYet = "the witness has not been added yet: wait before you stop a member"
