package wait

import (
	"context"
	"time"
)

// For waits for d, and reports whether d elapsed before ctx was canceled.
func For(ctx context.Context, d time.Duration) bool { return On(ctx, time.After(d)) }
