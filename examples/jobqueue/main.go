package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/kvorum/kvorum/host"
	"github.com/kvorum/kvorum/host/hostclient"
)

const usage = `jobqueue is a replicated job queue.

  jobqueue serve [FLAGS]             run a member
  jobqueue enqueue [FLAGS] PAYLOAD   add a job
  jobqueue dequeue [FLAGS]           wait for a job; print its receipt, ID, attempt and payload
  jobqueue extend [FLAGS] RECEIPT    restart a job's visibility timeout
  jobqueue ack [FLAGS] RECEIPT       delete a completed job
  jobqueue stats [FLAGS]             count the jobs

Run "jobqueue COMMAND --help" for the flags.`

func main() {
	var err error
	switch {
	case len(os.Args) < 2:
		err = errUsage
	case os.Args[1] == "serve":
		err = serve(os.Args[2:])
	default:
		err = call(os.Args[1], os.Args[2:])
	}
	if errors.Is(err, errUsage) {
		fmt.Fprintln(os.Stderr, usage)
		os.Exit(2)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "jobqueue:", err)
		os.Exit(1)
	}
}

var errUsage = errors.New("unknown command or wrong number of arguments")

func serve(args []string) error {
	var cfg host.Config
	fs := flag.NewFlagSet("serve", flag.ExitOnError)
	cfg.AddFlags(fs)
	fs.Func("peer-cn", "comma-separated common `names` of the members' certificates; required "+
		"with --trusted-ca-file", func(names string) error {
		cfg.TLS.PeerCNs = strings.Split(names, ",")
		return nil
	})
	cfg.AddArchiveFlags(fs, nil)
	fs.DurationVar(&cfg.RestoreTestInterval, "restore-test-interval", 24*time.Hour,
		"time between restore tests of --archive; a negative value disables them")
	version := fs.Uint64("max-version", latestVersion,
		"act as the release with this application version, to try an upgrade")
	_ = fs.Parse(args) // exits on an error
	if fs.NArg() > 0 {
		return errUsage
	}
	if *version > latestVersion {
		return fmt.Errorf("--max-version %d: expected at most %d", *version, latestVersion)
	}
	configure(&cfg, newQueue(*version))
	return host.Run(cfg)
}

func call(op string, args []string) error {
	fs := flag.NewFlagSet(op, flag.ExitOnError)
	group := fs.String("group", "localhost:50051,localhost:50052,localhost:50053",
		"comma-separated addresses of members")
	visibility := fs.Duration("visibility", 30*time.Second,
		"time after which an unacknowledged job is delivered again")
	_ = fs.Parse(args) // exits on an error
	conn, err := hostclient.Dial("multi:///" + *group)
	if err != nil {
		return err
	}
	defer conn.Close()
	c, ctx := client{conn}, context.Background()
	switch {
	case op == "enqueue" && fs.NArg() == 1:
		j, err := c.do(ctx, command{Op: op, Payload: fs.Arg(0)})
		if err == nil {
			fmt.Println("enqueued job", j.ID)
		}
		return err
	case op == "dequeue" && fs.NArg() == 0:
		j, err := c.dequeue(ctx, *visibility)
		if err == nil {
			fmt.Printf("%d job %d attempt %d: %s\n", j.Receipt, j.ID, j.Attempts, j.Payload)
		}
		return err
	case (op == "ack" || op == "extend") && fs.NArg() == 1:
		receipt, err := strconv.ParseUint(fs.Arg(0), 10, 64)
		if err != nil {
			return fmt.Errorf("receipt %q: expected the first number from dequeue", fs.Arg(0))
		}
		_, err = c.do(ctx, command{Op: op, Receipt: receipt, Visibility: *visibility})
		return err
	case op == "stats" && fs.NArg() == 0:
		n, err := c.stats(ctx)
		if err == nil {
			fmt.Printf("%d ready, %d leased, %d expired\n", n.Ready, n.Leased, n.Expired)
		}
		return err
	}
	return errUsage
}
