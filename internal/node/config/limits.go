package config

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/kvorum/kvorum/internal/kv/store"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// This file handles values that have the right type but cannot work. Most of them were written in
// another unit than the flag has. etcd starts with them, so they are errors only for a protection,
// or for one of Kvorum's own flags.

const (
	// minInterval is the shortest timeout, and the shortest interval of a periodic task.
	minInterval = time.Millisecond
	// minBareDuration is the shortest duration that a file may give in nanoseconds. A smaller
	// number was meant as seconds or milliseconds.
	minBareDuration = 100 * time.Millisecond
	// minRequestBytes leaves room for a request with a short key and value.
	minRequestBytes = 128
	maxBcryptCost   = 31
	// maxValidYears is the limit of tlsconfig.SelfSigned.
	maxValidYears = 1000
)

// rejectsShortDuration reports whether a duration that is too short to work is an error.
func (f *Flag) rejectsShortDuration() bool {
	// The default of --corrupt-check-time would turn the requested check off.
	return f.Group == Own || f.Name == "corrupt-check-time"
}

// fileDuration converts a duration in a configuration file, where etcd reads a number as
// nanoseconds.
func (s *settings) fileDuration(f *Flag, text string) (string, error) {
	nanoseconds, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		return text, nil //nolint:nilerr // Flag.check validates a duration with a unit
	}
	least := minBareDuration
	if f.has(oftenShort) {
		least = time.Millisecond
	}
	d := time.Duration(nanoseconds)
	if d <= 0 || d >= least || f.NoEffect != "" {
		return d.String(), nil
	}

	problem := fmt.Errorf("%s has no unit, so it means %v: add one, as in %[1]ss or %[1]sms",
		text, d)
	if f.rejectsShortDuration() {
		return "", problem
	}
	used := f.Default
	if f.has(anyDuration) {
		used = d.String()
	}
	s.warn("the configuration file has an implausibly short duration", "key", f.Name,
		"using", used, "error", problem.Error())
	return used, nil
}

// minQuotaBytes catches a quota that was meant in MiB or GiB. It is below the size of an empty
// database, because etcd's TestAuthAlarm sets this quota to raise the NOSPACE alarm.
const minQuotaBytes = 5 << 10

// checkLimits validates the durations, sizes and counts that no other step of the builder does.
func (c *Config) checkLimits() error {
	switch quota, request := c.Number("quota-backend-bytes"), c.Number("max-request-bytes"); {
	case quota > 0 && quota < minQuotaBytes:
		return usage.Errorf("--quota-backend-bytes %d is exceeded even by an empty database: "+
			"specify bytes, such as 8589934592 for 8 GiB", quota)
	case request > 0 && request < minRequestBytes:
		return usage.Errorf("--max-request-bytes %d is too small for a request: specify bytes, "+
			"such as 1572864 for 1.5 MiB", request)
	case c.Number("bcrypt-cost") > maxBcryptCost:
		return usage.Errorf("invalid --bcrypt-cost %d: must be at most %d",
			c.Number("bcrypt-cost"), maxBcryptCost)
	case c.Duration("remove-dead-after") < 0:
		return usage.Errorf("invalid --remove-dead-after %v: "+
			"use at least 10s, or 0s to disable it", c.Duration("remove-dead-after"))
	}
	return cmp.Or(c.checkValidity(), c.checkEtcdVersion())
}

// checkValidity is here because the startup checks generate no certificate.
func (c *Config) checkValidity() error {
	generates := func(port string) bool {
		return c.Bool(port+"auto-tls") && c.Text(port+"cert-file") == ""
	}
	years := c.Number("self-signed-cert-validity")
	if years < 1 && (generates("") || generates("peer-")) {
		return usage.Errorf("invalid --self-signed-cert-validity %d: must be from 1 to %d (years)",
			years, maxValidYears)
	}
	return nil
}

// checkInterval handles a duration with a unit that is too short to work. It replaces the value, so
// it must run within Load.
func (c *Config) checkInterval(f *Flag) error {
	if f.Kind != Duration || f.NoEffect != "" || f.has(anyDuration) {
		return nil
	}
	d := c.Duration(f.Name)
	if d <= 0 || d >= minInterval {
		return nil
	}
	if f.rejectsShortDuration() {
		return usage.Errorf("--%s %v is too short to work: specify a longer duration, such as 30s",
			f.Name, d)
	}
	c.Warn("ignoring a duration that is too short to work; using the default", "flag", f.Name,
		"value", d.String(), "default", f.Default)
	c.values[f.Name] = value{text: f.Default}
	return nil
}

func (c *Config) checkEtcdVersion() error {
	text := c.Text("etcd-version")
	v, err := store.ParseVersion(strings.TrimPrefix(text, "v"))
	isCurrent := err == nil && v.MajorMinor() == store.Version{Major: 3, Minor: 7}
	if text == "" || isCurrent {
		return nil
	}
	if _, err := store.ParseOlderEtcd(text); err != nil {
		return usage.Errorf("invalid --etcd-version %q: expected a release of etcd 3.4 to 3.7, "+
			"such as 3.5.21", text)
	}
	return nil
}
