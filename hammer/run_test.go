package hammer

import (
	"context"
	"encoding/json"
	"errors"
	"math"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// slow returns clients whose requests take the given time.
func slow(took time.Duration) func(int) (Client, error) {
	return func(int) (Client, error) {
		return ClientFunc(func(context.Context) (string, error) {
			time.Sleep(took)
			return "wait", nil
		}), nil
	}
}

func mustRun(t *testing.T, load Load, connect func(int) (Client, error)) *Result {
	t.Helper()
	res, err := Run(t.Context(), load, connect)
	if err != nil {
		t.Fatal(err)
	}
	return res
}

func near(got, want time.Duration) bool {
	return got > want*99/100 && got < want*101/100+2*timerGrain
}

func TestClosedLoop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		res := mustRun(t, Load{Clients: 10, Duration: 10 * time.Second}, slow(10*time.Millisecond))
		if res.All.Done != 10_000 || !near(res.All.Latency.P50, 10*time.Millisecond) {
			t.Errorf("%d requests, half of them within %v", res.All.Done, res.All.Latency.P50)
		}
		if len(res.Intervals) < 49 {
			t.Errorf("%d intervals", len(res.Intervals))
		}
		think := mustRun(t, Load{Duration: time.Second, Think: 90 * time.Millisecond},
			slow(10*time.Millisecond))
		if think.All.Done != 10 {
			t.Errorf("%d requests with think time", think.All.Done)
		}
	})
}

// TestEachClientSendsItsOwn checks that a fast client does not send a slow client's share, and that
// think times are random up to ThinkMore.
func TestEachClientSendsItsOwn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var sent [3]int
		began := time.Now()
		res := mustRun(t, Load{Clients: len(sent), Each: 50, ThinkMore: 10 * time.Millisecond},
			func(n int) (Client, error) {
				return ClientFunc(func(context.Context) (string, error) {
					sent[n]++
					time.Sleep(time.Duration(n) * time.Second)
					return "set", nil
				}), nil
			})
		rested := time.Since(began) - 100*time.Second
		if sent != [3]int{50, 50, 50} || res.All.Done != 150 ||
			rested < 150*time.Millisecond || rested > 350*time.Millisecond {
			t.Errorf("%v were sent, %d done, and the slowest client paused for %v", sent,
				res.All.Done,
				rested)
		}
	})
}

// TestOpenLoopCountsFromWhenDue stalls the system for a second. Measuring from the send time would
// show only one slow request per client.
func TestOpenLoopCountsFromWhenDue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		res := mustRun(t, Load{Clients: 5, Rate: 100, Duration: 10 * time.Second},
			func(int) (Client, error) {
				return ClientFunc(func(context.Context) (string, error) {
					if since := time.Since(began); since > 5*time.Second && since < 6*time.Second {
						time.Sleep(6*time.Second - since)
					}
					time.Sleep(time.Millisecond)
					return "put", nil
				}), nil
			})
		slowOnes := int64(0)
		for _, bar := range res.All.Histogram {
			if bar.UpTo > 100*time.Millisecond {
				slowOnes += bar.Count
			}
		}
		if res.All.Done != 1000 || slowOnes < 85 || slowOnes > 95 {
			t.Errorf("%d requests, %d of them slow: want 1000 and about 90", res.All.Done, slowOnes)
		}
	})
}

// TestOpenLoopEndsOnTime has enough clients to claim requests beyond the end during the warm-up.
func TestOpenLoopEndsOnTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		res := mustRun(t, Load{
			Clients: 500, Rate: 100, Duration: 1100 * time.Millisecond, WarmUpMax: time.Second,
		}, slow(time.Millisecond))
		if res.All.Done < 109 || res.All.Done > 110 {
			t.Errorf("%d requests were measured, want 110", res.All.Done)
		}
	})
}

func TestExcessiveRateIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		res := mustRun(t, Load{Clients: 2, Rate: 100, Duration: 10 * time.Second},
			slow(100*time.Millisecond))
		if res.All.Done < 198 || res.Unsent < 798 || res.All.Done+res.Unsent > 1001 {
			t.Errorf("%d requests were done and %d not sent", res.All.Done, res.Unsent)
		}
	})
}

// TestNothingIsDueAfterTheLast checks that no request counts as unsent after Requests is reached,
// however slow the responses are.
func TestNothingIsDueAfterTheLast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		res := mustRun(t, Load{Clients: 100, Rate: 100, Requests: 100, Duration: 10 * time.Second},
			slow(500*time.Millisecond))
		if res.All.Done != 100 || res.Unsent != 0 {
			t.Errorf("%d requests were done and %d not sent", res.All.Done, res.Unsent)
		}
	})
}

func TestRequestsAreCountedExactly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, rate := range []float64{0, 500} {
			var sent atomic.Int64
			res := mustRun(t, Load{Clients: 7, Requests: 100, Rate: rate, WarmUpMax: time.Second},
				func(int) (Client, error) {
					return ClientFunc(func(context.Context) (string, error) {
						sent.Add(1)
						time.Sleep(time.Millisecond)
						return "put", nil
					}), nil
				})
			if res.All.Done != 100 || sent.Load() <= 100 {
				t.Errorf("rate %g: %d requests counted of %d, want 100 after the warm-up", rate,
					res.All.Done, sent.Load())
			}
		}
	})
}

func TestWarmUpEndsWhenSteady(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		rising := func(int) (Client, error) {
			return ClientFunc(func(context.Context) (string, error) {
				time.Sleep(max(time.Millisecond, 10*time.Millisecond-time.Since(began)/500))
				return "put", nil
			}), nil
		}
		res := mustRun(t, Load{Clients: 10, Duration: time.Second, WarmUpMax: time.Minute}, rising)
		w := res.WarmUp
		if !w.Steady || w.Took < 5*time.Second || w.Took > 8*time.Second {
			t.Errorf("warm-up: %+v, want it to end a few seconds after 4.5 s", res.WarmUp)
		}
		if !near(res.All.Latency.Max, time.Millisecond) || !res.Intervals[0].WarmUp ||
			res.Intervals[0].At >= 0 {
			t.Errorf("the warm-up is included in the results: %+v, %+v", res.All.Latency,
				res.Intervals[0])
		}
		restless := time.Now()
		res = mustRun(t, Load{Clients: 50, Duration: time.Second, WarmUpMax: 5 * time.Second},
			func(int) (Client, error) {
				return ClientFunc(func(context.Context) (string, error) {
					phase := time.Since(restless) / (700 * time.Millisecond) % 4
					time.Sleep(time.Millisecond << phase)
					return "put", nil
				}), nil
			})
		if res.WarmUp.Steady || res.WarmUp.Took != 5*time.Second || res.WarmUp.Spread < 0.1 {
			t.Errorf("a system that never settles: %+v", res.WarmUp)
		}
	})
}

func TestErrorsAndUnknownOutcomesAreCountedSeparately(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		refused := errors.New("full")
		n := 0
		res := mustRun(t, Load{Requests: 30}, func(int) (Client, error) {
			return ClientFunc(func(context.Context) (string, error) {
				n++
				return []string{"put", "get"}[n%2], []error{nil, refused, ErrUnknown}[n%3]
			}), nil
		})
		all := res.All
		if all.Done != 10 || all.Refused != 10 || all.Unknown != 10 || len(res.Kinds) != 2 ||
			res.Kinds[0].Kind != "get" {
			t.Errorf("got %+v and %+v", all, res.Kinds)
		}
		if len(res.Errors) != 2 || res.Errors[0].Count != 10 || !res.Errors[1].Unknown {
			t.Errorf("errors: %+v", res.Errors)
		}
	})
}

func TestSlowRequestsTimeOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		res := mustRun(t, Load{Clients: 3, Requests: 6, Timeout: time.Second},
			func(int) (Client, error) {
				return ClientFunc(func(ctx context.Context) (string, error) {
					<-ctx.Done()
					return "put", ErrUnknown
				}), nil
			})
		if took := time.Since(began); res.All.Unknown != 6 || took > 2500*time.Millisecond {
			t.Errorf("%d requests timed out in %v", res.All.Unknown, took)
		}
		if len(res.Errors) != 1 ||
			res.Errors[0].Text != "no response within 1s: "+ErrUnknown.Error() {
			t.Errorf("errors: %+v", res.Errors)
		}
	})
}

func TestInterruptEndsEarly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		res, err := Run(ctx, Load{Duration: time.Hour}, slow(10*time.Millisecond))
		if err != nil || res.All.Done < 99 || res.All.Refused+res.All.Unknown > 0 ||
			!near(res.Elapsed, time.Second) {
			t.Errorf("got %+v in %v, %v", res.All, res.Elapsed, err)
		}
	})
}

// TestARateThatIsNotReachedIsNotSteady checks that a growing backlog prevents a steady state.
func TestARateThatIsNotReachedIsNotSteady(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		load := Load{Clients: 100, Duration: time.Second, WarmUpMax: 10 * time.Second}
		for rate, steady := range map[float64]bool{900: true, 2000: false} {
			load.Rate = rate
			res := mustRun(t, load, slow(100*time.Millisecond))
			if res.WarmUp.Steady != steady || steady != (res.WarmUp.Took < 10*time.Second) ||
				steady != (res.Unsent == 0) || res.Unsent > 2000 {
				t.Errorf("rate %g with a capacity of 1000: %+v, and %d were not sent", rate,
					res.WarmUp, res.Unsent)
			}
		}
	})
}

// TestARunThatEndsInItsWarmUp checks that the warm-up then counts as the measurement.
func TestARunThatEndsInItsWarmUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		res, err := Run(ctx, Load{Duration: time.Hour, WarmUpMax: time.Minute},
			slow(10*time.Millisecond))
		if err != nil || res.All.Done < 99 || res.WarmUp != (WarmUp{}) {
			t.Errorf("got %+v after a warm-up of %+v, %v", res.All, res.WarmUp, err)
		}
		for _, i := range res.Intervals {
			if i.WarmUp || i.At <= 0 {
				t.Errorf("an interval that was not measured: %+v", i)
			}
		}
	})
}

// TestRatesNearZero checks that only the first request is sent.
func TestRatesNearZero(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, rate := range []float64{0.001, 1e-12, 1e-300} {
			res := mustRun(t, Load{Clients: 3, Rate: rate, Duration: time.Second},
				slow(time.Millisecond))
			if res.All.Done != 1 || !near(res.All.Latency.Max, time.Millisecond) {
				t.Errorf("rate %g: %d requests, the longest took %v", rate, res.All.Done,
					res.All.Latency.Max)
			}
		}
	})
}

// TestShortWarmUpIsInconclusive checks that a warm-up with too few windows reports no variation.
func TestShortWarmUpIsInconclusive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		res := mustRun(t, Load{Requests: 9, WarmUpMax: 1500 * time.Millisecond},
			func(int) (Client, error) {
				return ClientFunc(func(context.Context) (string, error) {
					time.Sleep(10*time.Millisecond + time.Since(began)/1000)
					return "put", nil
				}), nil
			})
		if res.WarmUp.Steady || res.WarmUp.Spread != 0 {
			t.Errorf("%+v", res.WarmUp)
		}
	})
}

// TestEmptyResultHasNoNulls checks that lists are empty instead of null, because the report
// iterates over them.
func TestEmptyResultHasNoNulls(t *testing.T) {
	text, err := json.Marshal((&run{recorder: newRecorder()}).result())
	if err != nil || strings.Contains(string(text), "null") {
		t.Errorf("%s, %v", text, err)
	}
}

func TestInvalidLoads(t *testing.T) {
	for _, load := range []Load{
		{}, {Clients: -1, Requests: 1}, {Clients: MaxClients + 1, Requests: 1}, {Duration: -1},
		{Requests: 1, Rate: -1}, {Requests: 1, Rate: math.NaN()},
		{Requests: 1, Rate: 1, Think: 1}, {Requests: 1, Interval: 1},
	} {
		if _, err := Run(t.Context(), load, slow(0)); err == nil {
			t.Errorf("%+v was not rejected", load)
		}
	}
}

func TestManyKindsAndErrorsAreBounded(t *testing.T) {
	n := 0
	res := mustRun(t, Load{Requests: 200}, func(int) (Client, error) {
		return ClientFunc(func(context.Context) (string, error) {
			n++
			return string(rune('a' + n)), nil
		}), nil
	})
	if len(res.Kinds) != MaxKinds || res.All.Done != 200 {
		t.Errorf("%d kinds, %d requests", len(res.Kinds), res.All.Done)
	}
}
