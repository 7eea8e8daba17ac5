package main

import (
	"context"
	"encoding/base64"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/internal/ops/devcluster/procs"
	"github.com/kvorum/kvorum/lab/harness"
)

// The prefix of all keys of a smallKeys, and that of the keys that a deploy overwrites.
const (
	allPrefix              = "/inventory/"
	shopPrefix, shopLength = "/shop/", 1000
)

// side is one system in the benchmark of the interfaces, with its clients and variables.
type side struct {
	*testbed
	name      string
	programs  map[string]string
	variables map[string]string

	http     *http.Client
	client   *client.Client
	clientv3 *clientv3.Client
	// extra is a restored member or a learner. It runs until the end of the round.
	extra *harness.Member
	// deployed is the first revision of the latest deploy.
	deployed int64
	// root changes the role of the user who holds the watches.
	root    *clientv3.Client
	watches []clientv3.WatchChan
	// cleanups run when the side stops.
	cleanups []func() error
}

// startSide starts and fills a system for a section. The caller must stop it.
func (b *interfaceBench) startSide(
	ctx context.Context, sub subject, section string, size smallKeys,
) (_ *side, err error) {
	s := &side{name: sub.name, programs: b.programs, variables: map[string]string{}}
	sub = withQuota(sub, mixQuotaBytes)
	if section == aloneSection {
		archive := filepath.Join(b.partDir(), fmt.Sprint("archive-", size.count))
		if err := os.MkdirAll(archive, 0o700); err != nil {
			return nil, err
		}
		sub.system.Flags = append(sub.system.Flags, "--archive="+archive)
		s.set("archive", archive)
	}
	s.testbed, err = b.start(ctx, sub, conditions{oneMember: section != clusterSection})
	if err != nil {
		return nil, err
	}
	err = s.connectAndFill(ctx, size)
	if err == nil && section == aloneSection {
		err = s.setInputs(size, size.count/b.small.count)
	}
	if err != nil {
		s.stop()
		return nil, err
	}
	return s, nil
}

func (s *side) connectAndFill(ctx context.Context, size smallKeys) (err error) {
	s.setKeys(size)
	s.http = &http.Client{
		Transport: &http.Transport{MaxIdleConnsPerHost: 64, DisableCompression: true},
	}
	s.client, err = client.Open(client.Config{Endpoints: s.Addresses()})
	if err != nil {
		return err
	}
	s.cleanups = append(s.cleanups, s.client.Close)
	s.clientv3, err = s.connectTo(ctx, s.Members[0])
	if err != nil {
		return err
	}
	s.cleanups = append(s.cleanups, s.clientv3.Close)
	if _, err := size.load(ctx, s.testbed); err != nil {
		return err
	}
	return s.awaitIdle(ctx)
}

func (s *side) set(name string, value any) { s.variables[name] = fmt.Sprint(value) }

// setKeys sets the variables that describe the store.
func (s *side) setKeys(size smallKeys) {
	key, group := size.key(0), size.prefix(0)
	value := string(sharedValues.append(nil, size.valueBytes))
	field := func(name, text string) string {
		return fmt.Sprintf("%q:%q", name, base64.StdEncoding.EncodeToString([]byte(text)))
	}
	rangeOf := func(prefix string) string {
		return field("key", prefix) + "," + field("range_end", clientv3.GetPrefixRangeEnd(prefix))
	}
	// A row of many requests moves at most this much data.
	const maxRowBytes = 6_400_000
	many := min(maxRowBytes/size.valueBytes, 640)
	for name, value := range map[string]any{
		"endpoint": s.Members[0].Client, "keys": size.count, "tenth": size.count / 10,
		"valueBytes": size.valueBytes, "bytes": size.count * size.valueBytes,
		// A group is a prefix with up to 1000 keys.
		"all": allPrefix, "group": group, "key": key, "value": value,
		// Numbers of requests.
		"many": many, "some": many / 8, "few": many / 32,
		// Fields of the gateway's requests.
		"get": field("key", key), "put": field("key", "key") + "," + field("value", value),
		"range": rangeOf(allPrefix), "page": rangeOf(group) + `,"limit":100`,
		"shop": rangeOf(shopPrefix),
		// Standard input.
		"password": "changed\n",
		"txn":      fmt.Sprintf("mod(%q) > \"0\"\n\nput k v\nget %s\n\n\n", key, key),
	} {
		s.set(name, value)
	}
}

// setInputs sets the variables of the rows without a peer. scale is 1 or 10.
func (s *side) setInputs(size smallKeys, scale int) error {
	repeat := func(count int, format string) string {
		var text strings.Builder
		for i := range count {
			fmt.Fprintf(&text, format, i+1)
		}
		return text.String()
	}
	roles, settings := max(size.count/1000, scale), size.count/20
	s.set("hosts", repeat(scale, "m%[1]d=127.0.0.%[1]d "))
	s.set("roleCount", roles)
	s.set("roles", "roles:\n"+
		repeat(roles, "  r%[1]d: {permissions: [{type: read, prefix: /r%[1]d/}]}\n"))
	s.set("noRoles", "roles: {}\n")
	s.set("settingCount", settings)
	s.set("settings", repeat(settings, "setting-%[1]d: value %[1]d\n"))
	free, err := procs.FreePorts(1)
	if err != nil {
		return err
	}
	_, port, _ := strings.Cut(free[0], ":")
	s.set("port", port)
	return nil
}

// workDir is the working directory of the commands.
func (s *side) workDir() string { return filepath.Join(s.dir, "work") }

// endRound ignores errors, because the next round fails if anything remains.
func (s *side) endRound() {
	if s.extra != nil {
		_ = s.extra.Kill()
		_ = os.RemoveAll(s.extra.Dir)
		s.extra = nil
	}
	_ = os.RemoveAll(s.workDir())
}

func (s *side) stop() {
	for _, cleanup := range s.cleanups {
		_ = cleanup() // No request is in flight.
	}
	s.testbed.stop()
}
