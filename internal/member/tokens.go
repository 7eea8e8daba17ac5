package member

import (
	"context"
	"encoding/json"
)

// tokenReport is the kind of report that tells whether a simple token is valid on a member.
const tokenReport = "token"

func (s *Server) reportToken(token []byte) (any, error) {
	return s.Auth.IsTokenValid(string(token)), nil
}

// isExpiredOnLeader implements access.Config.Expired. Without a response, the token is accepted,
// as etcd would.
func (s *Server) isExpiredOnLeader(ctx context.Context, token string) bool {
	report, err := s.Reports.Report(ctx, s.Local.Leadership().Leader, tokenReport, token)
	var valid bool
	return err == nil && json.Unmarshal(report, &valid) == nil && !valid
}
