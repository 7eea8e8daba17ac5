// Package describe registers gRPC's reflection service, which only servers link.
package describe
