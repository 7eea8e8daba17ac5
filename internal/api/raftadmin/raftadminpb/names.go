package raftadminpb

// LeaderHealth is the health service name that reports SERVING only on the leader.
const LeaderHealth = "quis.RaftLeader"

// ForceKey is the gRPC metadata key that forces a change if its value is "true". The request
// messages are those of the original service, and have no field for it.
const ForceKey = "kvorum-force"
