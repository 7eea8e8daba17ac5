package command

import (
	"fmt"
	"strconv"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/membershippb"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/kvorum/kvorum/internal/kv/attribution"
	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/lease"
	"github.com/kvorum/kvorum/internal/util/level"
	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/replica/group"
)

// definition is a row of the table: everything about an operation with requests of type R, except
// how the store executes it. The encoding and authorize are required.
//
// The state machine uses every column but audit and describe, so changing one for a released
// operation requires a new feature level.
type definition[R any] struct {
	// field is the number of the command's field that holds the request.
	field protowire.Number
	// etcd returns the address of that field, for an operation that etcd has too.
	etcd func(*request) **R
	// verbatim is set if the log gets the request as the client encoded it.
	verbatim bool
	// extension returns the request or nil, for an operation that only Kvorum has. encode and
	// decode convert between the request and the field's bytes. decode reports if they are valid.
	extension func(*Extension) *R
	encode    func(*R) []byte
	decode    func(*Extension, []byte) bool

	// level is the feature level that the operation requires. The server checks it before it
	// proposes a client's request, and the store when it applies the command.
	level uint64
	// validate performs the checks that do not depend on stored data. validateReplayed, if set,
	// replaces it for a request from etcd's log.
	validate, validateReplayed func(*R) error
	// authorize runs before the request is proposed, and again when it is applied.
	authorize func(auth.Checker, *R) error

	// keys lists the keys that the request may access.
	keys func(*R, func(Keys))
	// usesData is set if the request accesses keys or leases.
	usesData bool
	// cause is recorded with the changes of a request that can change keys.
	cause *attribution.Cause
	// cost returns the bytes that the request may add to the database. Without it, the request is
	// exempt from the storage quota and from memory pressure.
	cost func(*R) int64
	// quick reports whether the request is cheap enough for the Raft loop's goroutine.
	quick func(*R) bool

	// audit returns the name and the arguments for the audit log, if clients can send the request.
	// describe returns the text for "kvorum inspect" and the console, by default the field's name.
	// Neither may reveal a value, a password or a token.
	audit    func(*R) (name string, arguments []any)
	describe func(*R) string
}

type request = pb.InternalRaftRequest

// table has one row for each replicated operation. If a command holds several requests, the first
// in this order is executed.
var table = []*row{
	// Clients cannot send an upgrade. EncodeUpgrade encodes it, behind a barrier.
	define(definition[Upgrade]{
		field: extUpgrade,
		extension: func(e *Extension) *Upgrade {
			if e.Upgrade.Level == 0 {
				return nil
			}
			return &e.Upgrade
		},
		decode: func(e *Extension, b []byte) (ok bool) {
			e.Upgrade, ok = decodeUpgrade(b)
			return ok
		},
		authorize: anyone[Upgrade],
		describe: func(u *Upgrade) string {
			return fmt.Sprintf("raise the feature level to %d", u.Level)
		},
	}),

	// Users and roles.

	// The server proposes this request itself, after it has verified the password.
	define(definition[pb.InternalAuthenticateRequest]{
		field:     1012,
		etcd:      func(c *request) **pb.InternalAuthenticateRequest { return &c.Authenticate },
		authorize: anyone[pb.InternalAuthenticateRequest],
	}),
	define(definition[pb.AuthEnableRequest]{
		field:     1000,
		etcd:      func(c *request) **pb.AuthEnableRequest { return &c.AuthEnable },
		authorize: root[pb.AuthEnableRequest],
		audit:     named[pb.AuthEnableRequest]("AuthEnable"),
	}),
	define(definition[pb.AuthDisableRequest]{
		field:     1011,
		etcd:      func(c *request) **pb.AuthDisableRequest { return &c.AuthDisable },
		authorize: root[pb.AuthDisableRequest],
		audit:     named[pb.AuthDisableRequest]("AuthDisable"),
	}),
	define(definition[pb.AuthUserAddRequest]{
		field:     1100,
		etcd:      func(c *request) **pb.AuthUserAddRequest { return &c.AuthUserAdd },
		authorize: root[pb.AuthUserAddRequest],
		audit: func(r *pb.AuthUserAddRequest) (string, []any) {
			return "UserAdd", []any{"user", r.Name}
		},
	}),
	define(definition[pb.AuthUserDeleteRequest]{
		field:     1101,
		etcd:      func(c *request) **pb.AuthUserDeleteRequest { return &c.AuthUserDelete },
		authorize: root[pb.AuthUserDeleteRequest],
		audit: func(r *pb.AuthUserDeleteRequest) (string, []any) {
			return "UserDelete", []any{"user", r.Name}
		},
	}),
	define(definition[pb.AuthUserChangePasswordRequest]{
		field: 1103,
		etcd: func(c *request) **pb.AuthUserChangePasswordRequest {
			return &c.AuthUserChangePassword
		},
		authorize: root[pb.AuthUserChangePasswordRequest],
		audit: func(r *pb.AuthUserChangePasswordRequest) (string, []any) {
			return "UserChangePassword", []any{"user", r.Name}
		},
	}),
	define(definition[pb.AuthUserGrantRoleRequest]{
		field:     1104,
		etcd:      func(c *request) **pb.AuthUserGrantRoleRequest { return &c.AuthUserGrantRole },
		authorize: root[pb.AuthUserGrantRoleRequest],
		audit: func(r *pb.AuthUserGrantRoleRequest) (string, []any) {
			return "UserGrantRole", []any{"user", r.User, "role", r.Role}
		},
	}),
	define(definition[pb.AuthUserRevokeRoleRequest]{
		field: 1105,
		etcd: func(c *request) **pb.AuthUserRevokeRoleRequest {
			return &c.AuthUserRevokeRole
		},
		authorize: root[pb.AuthUserRevokeRoleRequest],
		audit: func(r *pb.AuthUserRevokeRoleRequest) (string, []any) {
			return "UserRevokeRole", []any{"user", r.Name, "role", r.Role}
		},
	}),
	define(definition[pb.AuthRoleAddRequest]{
		field:     1200,
		etcd:      func(c *request) **pb.AuthRoleAddRequest { return &c.AuthRoleAdd },
		authorize: root[pb.AuthRoleAddRequest],
		audit: func(r *pb.AuthRoleAddRequest) (string, []any) {
			return "RoleAdd", []any{"role", r.Name}
		},
	}),
	define(definition[pb.AuthRoleDeleteRequest]{
		field:     1201,
		etcd:      func(c *request) **pb.AuthRoleDeleteRequest { return &c.AuthRoleDelete },
		authorize: root[pb.AuthRoleDeleteRequest],
		audit: func(r *pb.AuthRoleDeleteRequest) (string, []any) {
			return "RoleDelete", []any{"role", r.Role}
		},
	}),
	define(definition[pb.AuthRoleGrantPermissionRequest]{
		field: 1203,
		etcd: func(c *request) **pb.AuthRoleGrantPermissionRequest {
			return &c.AuthRoleGrantPermission
		},
		authorize: root[pb.AuthRoleGrantPermissionRequest],
		audit: func(r *pb.AuthRoleGrantPermissionRequest) (string, []any) {
			return "RoleGrantPermission", []any{
				"role", r.Name, "permission", r.Perm.GetPermType(), "key", string(r.Perm.GetKey()),
				"range_end", string(r.Perm.GetRangeEnd()),
			}
		},
	}),
	define(definition[pb.AuthRoleRevokePermissionRequest]{
		field: 1204,
		etcd: func(c *request) **pb.AuthRoleRevokePermissionRequest {
			return &c.AuthRoleRevokePermission
		},
		authorize: root[pb.AuthRoleRevokePermissionRequest],
		audit: func(r *pb.AuthRoleRevokePermissionRequest) (string, []any) {
			return "RoleRevokePermission", []any{
				"role", r.Role, "key", string(r.Key), "range_end", string(r.RangeEnd),
			}
		},
	}),

	// Autopilot and prefix quotas.

	define(definition[Autopilot]{
		field:     2010,
		extension: func(e *Extension) *Autopilot { return e.Autopilot },
		encode:    (*Autopilot).encode,
		decode: func(e *Extension, b []byte) bool {
			e.Autopilot = decodeAutopilot(b)
			return e.Autopilot != nil
		},
		level:     1,
		authorize: root[Autopilot],
		describe:  (*Autopilot).describe,
	}),
	define(definition[QuotaChange]{
		field:     2007,
		extension: func(e *Extension) *QuotaChange { return e.Quota },
		encode:    (*QuotaChange).encode,
		decode: func(e *Extension, b []byte) bool {
			e.Quota = decodeQuotaChange(b)
			return e.Quota != nil
		},
		level:     1,
		validate:  (*QuotaChange).Check,
		authorize: root[QuotaChange],
		keys: func(q *QuotaChange, visit func(Keys)) { // a new quota counts its keys
			key, end := q.Range()
			visit(Keys{Use: Examined, Key: key, End: end})
		},
		audit: func(q *QuotaChange) (string, []any) {
			if q.Deletes() {
				return "QuotaDelete", []any{"prefix", q.Prefix}
			}
			return "QuotaSet", []any{
				"prefix", q.Prefix, "max_keys", q.MaxKeys, "max_bytes", q.MaxBytes,
			}
		},
		describe: (*QuotaChange).describe,
	}),

	// The catalog of logical clusters. The server audits the request that causes a change.

	define(definition[CatalogChange]{
		field:     2030,
		extension: func(e *Extension) *CatalogChange { return e.Catalog },
		encode:    (*CatalogChange).encode,
		decode: func(e *Extension, b []byte) bool {
			e.Catalog = decodeCatalogChange(b)
			return e.Catalog != nil
		},
		level:     level.Catalog,
		validate:  (*CatalogChange).check,
		authorize: root[CatalogChange],
		describe:  (*CatalogChange).describe,
	}),

	// The copy of the certificate revocation lists.

	define(definition[Revocations]{
		field:     2040,
		extension: func(e *Extension) *Revocations { return e.Revocations },
		encode:    (*Revocations).encode,
		decode: func(e *Extension, b []byte) bool {
			e.Revocations = decodeRevocations(b)
			return e.Revocations != nil
		},
		level:     level.Revocations,
		authorize: root[Revocations],
		describe:  (*Revocations).describe,
	}),

	// Keys.

	define(definition[pb.PutRequest]{
		field:     putField,
		etcd:      func(c *request) **pb.PutRequest { return &c.Put },
		verbatim:  true,
		validate:  checkPut,
		authorize: auth.Checker.Put,
		keys:      keysOfPut,
		usesData:  true,
		cause:     new(attribution.Request),
		cost:      putCost,
		quick:     func(*pb.PutRequest) bool { return true },
		audit: func(r *pb.PutRequest) (string, []any) {
			if r.Lease == 0 {
				return "Put", nil
			}
			return "Put", []any{"lease", hexID(r.Lease)}
		},
		describe: describePut,
	}),
	define(definition[pb.DeleteRangeRequest]{
		field:     deleteField,
		etcd:      func(c *request) **pb.DeleteRangeRequest { return &c.DeleteRange },
		verbatim:  true,
		validate:  checkDelete,
		authorize: auth.Checker.DeleteRange,
		keys:      keysOfDelete,
		usesData:  true,
		cause:     new(attribution.Request),
		quick:     func(r *pb.DeleteRangeRequest) bool { return len(r.RangeEnd) == 0 },
		audit:     named[pb.DeleteRangeRequest]("DeleteRange"),
		describe:  describeDelete,
	}),
	define(definition[pb.TxnRequest]{
		field:            txnField,
		etcd:             func(c *request) **pb.TxnRequest { return &c.Txn },
		verbatim:         true,
		validate:         checkWholeTxn,
		validateReplayed: checkReplayedTxn,
		authorize:        auth.Checker.Txn,
		keys:             keysOfTxn,
		usesData:         true,
		cause:            new(attribution.Request),
		cost:             txnCost,
		quick:            isQuickTxn,
		audit:            named[pb.TxnRequest]("Txn"),
		describe:         describeTxn,
	}),
	define(definition[pb.CompactionRequest]{
		field:     compactField,
		etcd:      func(c *request) **pb.CompactionRequest { return &c.Compaction },
		authorize: root[pb.CompactionRequest],
		usesData:  true,
		audit: func(r *pb.CompactionRequest) (string, []any) {
			return "Compact", []any{"revision", r.Revision}
		},
		describe: func(r *pb.CompactionRequest) string {
			return fmt.Sprintf("compact revision %d", r.Revision)
		},
	}),

	// The cluster. The server sends its own requests as root.

	define(definition[pb.AlarmRequest]{
		field:     10,
		etcd:      func(c *request) **pb.AlarmRequest { return &c.Alarm },
		authorize: auth.Checker.Alarm,
		audit: func(r *pb.AlarmRequest) (string, []any) {
			return "Alarm", []any{
				"action", r.Action, "alarm", r.Alarm, "member", group.MemberID(r.MemberID),
			}
		},
		describe: func(r *pb.AlarmRequest) string {
			return fmt.Sprintf("alarm %s %s of member %x", strings.ToLower(r.Action.String()),
				r.Alarm, r.MemberID)
		},
	}),
	define(definition[membershippb.DowngradeInfoSetRequest]{
		field: 1302,
		etcd: func(c *request) **membershippb.DowngradeInfoSetRequest {
			return &c.DowngradeInfoSet
		},
		authorize: root[membershippb.DowngradeInfoSetRequest],
	}),
	define(definition[membershippb.ClusterVersionSetRequest]{
		field: 1300,
		etcd: func(c *request) **membershippb.ClusterVersionSetRequest {
			return &c.ClusterVersionSet
		},
		authorize: root[membershippb.ClusterVersionSetRequest],
		describe: func(r *membershippb.ClusterVersionSetRequest) string {
			return fmt.Sprintf("set the cluster version to %q", r.Ver)
		},
	}),
	// Clients cannot send this request. A member uses it to publish its own attributes, and a
	// member that has just joined does not know yet that authentication is enabled.
	define(definition[membershippb.ClusterMemberAttrSetRequest]{
		field: 1301,
		etcd: func(c *request) **membershippb.ClusterMemberAttrSetRequest {
			return &c.ClusterMemberAttrSet
		},
		authorize: anyone[membershippb.ClusterMemberAttrSetRequest],
		describe: func(r *membershippb.ClusterMemberAttrSetRequest) string {
			return fmt.Sprintf("publish member %x with name %q and client URLs %q", r.Member_ID,
				r.GetMemberAttributes().GetName(), r.GetMemberAttributes().GetClientUrls())
		},
	}),

	// Leases.

	define(definition[pb.LeaseGrantRequest]{
		field:     8,
		etcd:      func(c *request) **pb.LeaseGrantRequest { return &c.LeaseGrant },
		validate:  checkGrant,
		authorize: func(c auth.Checker, _ *pb.LeaseGrantRequest) error { return c.RequireUser() },
		usesData:  true,
		cost:      func(*pb.LeaseGrantRequest) int64 { return leaseCostBytes },
		audit: func(r *pb.LeaseGrantRequest) (string, []any) {
			return "LeaseGrant", []any{"lease", hexID(r.ID), "ttl", r.TTL}
		},
		describe: func(r *pb.LeaseGrantRequest) string {
			return fmt.Sprintf("grant lease %s for %d s", hexID(r.ID), r.TTL)
		},
	}),
	define(definition[pb.LeaseRevokeRequest]{
		field:     revokeField,
		etcd:      func(c *request) **pb.LeaseRevokeRequest { return &c.LeaseRevoke },
		authorize: auth.Checker.LeaseRevoke,
		keys: func(r *pb.LeaseRevokeRequest, visit func(Keys)) {
			visit(Keys{Use: Revoked, Lease: lease.ID(r.ID)})
		},
		usesData: true,
		cause:    new(attribution.LeaseRevoked),
		audit: func(r *pb.LeaseRevokeRequest) (string, []any) {
			return "LeaseRevoke", []any{"lease", hexID(r.ID)}
		},
		describe: func(r *pb.LeaseRevokeRequest) string { return "revoke lease " + hexID(r.ID) },
	}),
	define(definition[pb.LeaseCheckpointRequest]{
		field:     11,
		etcd:      func(c *request) **pb.LeaseCheckpointRequest { return &c.LeaseCheckpoint },
		authorize: root[pb.LeaseCheckpointRequest],
		describe: func(r *pb.LeaseCheckpointRequest) string {
			return "checkpoint " + textutil.Pluralize(len(r.Checkpoints), "lease")
		},
	}),
	define(definition[Expiry]{
		field: 2002,
		extension: func(e *Extension) *Expiry {
			if len(e.Expired) == 0 {
				return nil
			}
			return (*Expiry)(&e.Expired)
		},
		encode:    (*Expiry).encode,
		decode:    decodeExpiry,
		authorize: root[Expiry],
		keys: func(ids *Expiry, visit func(Keys)) {
			for _, id := range *ids {
				visit(Keys{Use: Revoked, Lease: id})
			}
		},
		usesData: true,
		cause:    new(attribution.LeaseExpired),
		describe: func(ids *Expiry) string {
			return "revoke " + textutil.Pluralize(len(*ids), "expired lease")
		},
	}),

	// Reads. Members authorize them but never propose them. etcd's log can contain a range.

	define(definition[pb.RangeRequest]{
		field:     3,
		etcd:      func(c *request) **pb.RangeRequest { return &c.Range },
		validate:  checkRange,
		authorize: auth.Checker.Range,
		keys:      keysOfRange,
		usesData:  true,
		audit:     named[pb.RangeRequest]("Range"),
		describe:  describeRead,
	}),
	define(definition[pb.AuthStatusRequest]{
		field:     1013,
		etcd:      func(c *request) **pb.AuthStatusRequest { return &c.AuthStatus },
		authorize: anyone[pb.AuthStatusRequest],
	}),
	define(definition[pb.AuthUserGetRequest]{
		field:     1102,
		etcd:      func(c *request) **pb.AuthUserGetRequest { return &c.AuthUserGet },
		authorize: auth.Checker.UserGet,
	}),
	define(definition[pb.AuthRoleGetRequest]{
		field:     1202,
		etcd:      func(c *request) **pb.AuthRoleGetRequest { return &c.AuthRoleGet },
		authorize: auth.Checker.RoleGet,
	}),
	define(definition[pb.AuthUserListRequest]{
		field:     1106,
		etcd:      func(c *request) **pb.AuthUserListRequest { return &c.AuthUserList },
		authorize: root[pb.AuthUserListRequest],
	}),
	define(definition[pb.AuthRoleListRequest]{
		field:     1107,
		etcd:      func(c *request) **pb.AuthRoleListRequest { return &c.AuthRoleList },
		authorize: root[pb.AuthRoleListRequest],
	}),
	define(definition[pb.DowngradeVersionTestRequest]{
		field: 9900,
		etcd: func(c *request) **pb.DowngradeVersionTestRequest {
			return &c.DowngradeVersionTest
		},
		authorize: root[pb.DowngradeVersionTestRequest],
	}),
}

func root[R any](c auth.Checker, _ *R) error { return c.RequireAdmin() }

func anyone[R any](auth.Checker, *R) error { return nil }

// named returns the audit column of an operation without arguments.
func named[R any](name string) func(*R) (string, []any) {
	return func(*R) (string, []any) { return name, nil }
}

// hexID formats a lease ID as the CLI does.
func hexID(id int64) string { return strconv.FormatUint(uint64(id), 16) }
