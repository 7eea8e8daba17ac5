package tracing

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"go.opentelemetry.io/contrib/instrumentation/google.golang.org/grpc/otelgrpc"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracegrpc"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/sdk/resource"
	"go.opentelemetry.io/otel/sdk/trace"
	"google.golang.org/grpc/stats"
)

const (
	// MaxPerMillion is the sampling rate that traces every request.
	MaxPerMillion = 1_000_000
	// maxQueuedSpans limits the export queue; further spans are dropped. maxBatchSpans is the size
	// of an export batch.
	maxQueuedSpans = 2048
	maxBatchSpans  = 512
)

// Config configures tracing.
type Config struct {
	// Address is the collector's host:port. As in etcd, the connection does not use TLS.
	Address string
	// Service and Instance are the service.name and service.instance.id of the spans. Instance may
	// be empty.
	Service, Instance string
	// PerMillion is the sampling rate, from 0 to MaxPerMillion, for requests that carry no sampling
	// decision.
	PerMillion int
	Logger     *slog.Logger

	exporter trace.SpanExporter // replaces the collector in tests
}

// Tracing traces requests. Its methods are safe for concurrent use.
type Tracing struct{ provider *trace.TracerProvider }

// New starts tracing. The collector does not have to be reachable yet.
func New(ctx context.Context, cfg Config) (*Tracing, error) {
	if cfg.PerMillion < 0 || cfg.PerMillion > MaxPerMillion {
		return nil, fmt.Errorf(
			"invalid trace sampling rate of %d per million: must be from 0 to %d", cfg.PerMillion,
			MaxPerMillion)
	}
	if cfg.exporter == nil {
		var err error
		if cfg.exporter, err = otlptracegrpc.New(ctx, otlptracegrpc.WithInsecure(),
			otlptracegrpc.WithEndpoint(cfg.Address)); err != nil {
			return nil, fmt.Errorf("failed to create trace exporter for %s: %w", cfg.Address, err)
		}
	}
	if cfg.Logger != nil {
		// The SDK has a single, process-wide error handler.
		otel.SetErrorHandler(otel.ErrorHandlerFunc(func(err error) {
			cfg.Logger.Warn("failed to export traces", "address", cfg.Address, "error", err)
		}))
	}
	names := []attribute.KeyValue{attribute.String("service.name", cfg.Service)}
	if cfg.Instance != "" {
		names = append(names, attribute.String("service.instance.id", cfg.Instance))
	}
	sampler := trace.NeverSample()
	if cfg.PerMillion > 0 {
		sampler = trace.TraceIDRatioBased(float64(cfg.PerMillion) / MaxPerMillion)
	}
	return &Tracing{trace.NewTracerProvider(
		trace.WithBatcher(cfg.exporter, trace.WithMaxQueueSize(maxQueuedSpans),
			trace.WithMaxExportBatchSize(maxBatchSpans)),
		trace.WithResource(resource.NewSchemaless(names...)),
		trace.WithSampler(trace.ParentBased(sampler)),
	)}, nil
}

// Handler returns the stats handler that traces a gRPC server's requests.
func (t *Tracing) Handler() stats.Handler {
	return otelgrpc.NewServerHandler(
		otelgrpc.WithTracerProvider(t.provider),
		otelgrpc.WithPropagators(propagation.NewCompositeTextMapPropagator(
			propagation.TraceContext{}, propagation.Baggage{})),
	)
}

// Close flushes the queued spans until ctx is done, and stops the exporter.
func (t *Tracing) Close(ctx context.Context) error {
	err := t.provider.Shutdown(ctx)
	if errors.Is(err, context.DeadlineExceeded) {
		return nil // the collector is unreachable; drop the remaining spans
	}
	return err
}
