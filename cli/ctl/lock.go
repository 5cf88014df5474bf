package ctl

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"sync"
	"time"

	"github.com/pingcap/errors"
	"github.com/spf13/cobra"

	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/client/lease"
	"github.com/shoal-kv/shoal/internal/wait"
)

// lockRetry is the pause after a failed attempt to take a lock, or to renew its lease.
const lockRetry = 50 * time.Millisecond

// locking is a run of `shoal ctl lock`.
type locking struct {
	kv
	ttl, wait time.Duration
	client    *kvclient.Client
	lease     lease.ID

	mu sync.Mutex
	// renewed is when the last acknowledged renewal was sent. The lease lasts for its TTL from then on.
	renewed time.Time
	// failure is the error of the last renewal, or nil.
	failure error
}

func lockCommand(opts *options) *cobra.Command {
	l := &locking{kv: kv{options: opts, txn: true}}
	cmd := &cobra.Command{
		Use:   "lock NAME -- COMMAND…",
		Short: "Run a command while holding a lock",
		Long: `Wait until the key NAME is absent, write it with a lease, and run a command. The
lease is renewed while the command runs, and revoked afterwards. It is the same lock
as that of the HTTP gateway, and makes an unused cluster hold transactions.

The command gets the fencing token in SHOAL_LOCK_TOKEN, and the ID of the lease in
SHOAL_LEASE. Signals are passed on to it, and its exit status is passed back.

If no renewal succeeds, the command gets SIGTERM after 70 % of the TTL, and SIGKILL
after 90 %, so it ends before anybody else can get the lock. The exit status is then
75, as it is if the lock is still taken after --wait.`,
		Example: `  shoal ctl lock locks/report -- ./make-report.sh
  shoal ctl lock locks/report --ttl 1m --wait 0s -- ./make-report.sh`,
		Args: func(cmd *cobra.Command, args []string) error {
			if cmd.ArgsLenAtDash() != 1 || len(args) < 2 {
				return errors.New("name the lock, and after -- the command: shoal ctl lock NAME -- COMMAND…")
			}
			return nil
		},
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE:              l.run,
	}
	l.flags(cmd)
	cmd.Flags().StringVar(&l.keyspace, "keyspace", "", keyspaceFlagHelp)
	cmd.Flags().DurationVar(&l.ttl, "ttl", 30*time.Second, "`time` for which the lock outlives this process if it dies")
	cmd.Flags().DurationVar(&l.wait, "wait", 0, "longest `time` to wait for the lock (default: no limit)")
	return cmd
}

func (l *locking) run(cmd *cobra.Command, args []string) error {
	name, err := l.parse(args[:1])
	if err != nil {
		return err
	}
	if _, err := exec.LookPath(args[1]); err != nil {
		return err
	}
	return l.withClient(cmd, func(ctx context.Context, c *kvclient.Client) error {
		l.client, l.renewed = c, time.Now()
		granted, err := c.Grant(ctx, l.ttl)
		if err != nil {
			return err
		}
		l.lease = granted.ID
		ctx, stop := context.WithCancel(context.WithoutCancel(ctx))
		var renewing sync.WaitGroup
		renewing.Go(func() { l.keepAlive(ctx) })
		defer l.release(context.WithoutCancel(ctx), cmd)
		defer renewing.Wait()
		defer stop()
		token, err := l.acquire(cmd, name[0])
		if err != nil {
			return err
		}
		child := exec.Command(args[1], args[2:]...)
		child.Stdin, child.Stdout, child.Stderr = cmd.InOrStdin(), cmd.OutOrStdout(), cmd.ErrOrStderr()
		child.Env = append(os.Environ(), "SHOAL_LOCK_TOKEN="+token, "SHOAL_LEASE="+l.lease.String())
		return l.supervise(child)
	})
}

// keepAlive renews the lease until ctx ends, or the lease has ended.
func (l *locking) keepAlive(ctx context.Context) {
	every := l.ttl / 5
	for pause := every; wait.Sleep(ctx, pause); {
		sent := time.Now()
		limited, cancel := context.WithTimeout(ctx, min(max(every, time.Second), l.timeout))
		_, err := l.client.Renew(limited, l.lease)
		cancel()
		l.mu.Lock()
		if l.failure, pause = err, lockRetry; err == nil {
			l.renewed, pause = sent, every-time.Since(sent)
		}
		l.mu.Unlock()
		if kvclient.CodeOf(err) == kvclient.NotFound {
			return
		}
	}
}

// age returns the time since the last renewal, and the error of the latest attempt. It also reads the wall
// clock, because the monotonic clock stops while the machine is suspended.
func (l *locking) age() (time.Duration, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return max(time.Since(l.renewed), time.Since(l.renewed.Round(0))), l.failure
}

// acquire waits for the lock, and returns its fencing token. After an outage it also waits for a renewal,
// because the command would otherwise be ended at once.
func (l *locking) acquire(cmd *cobra.Command, name []byte) (token string, err error) {
	ctx, stop := l.interruptible(cmd)
	defer stop()
	host, _ := os.Hostname() // the value is only a hint for administrators
	holder := fmt.Appendf(nil, "process %d on %s", os.Getpid(), host)
	r := &kvclient.Request{
		Checks:  []kvclient.Check{{Key: name, Condition: kvclient.Absent}},
		Ops:     []kvclient.Op{{Kind: kvclient.Put, Key: name, Value: holder, Lease: l.lease}},
		Locking: kvclient.Try,
	}
	for began := time.Now(); ; {
		limited, cancel := context.WithTimeout(ctx, l.timeout)
		res, err := l.client.Apply(limited, r)
		cancel()
		switch kvclient.CodeOf(err) {
		case "":
			if age, _ := l.age(); age < l.ttl/2 && ctx.Err() == nil {
				return res.Rows[0].Version, nil
			}
			err = errors.New("the lease cannot be renewed in time")
		case kvclient.CheckFailed:
			err = errors.Errorf("the lock is taken, and the value of key '%s' names its holder", l.out.Show(name))
		case kvclient.Conflict, kvclient.Busy, kvclient.Unavailable, kvclient.Undetermined:
		default:
			return "", err
		}
		if cmd.Flags().Changed("wait") && time.Since(began) >= l.wait {
			return "", statusError{errors.Annotate(err, "the command has not run"), lockFailed}
		}
		if !wait.Sleep(ctx, lockRetry) {
			return "", errors.New("interrupted; the command has not run")
		}
	}
}

// release revokes the lease. A failure does not change the exit status, which is that of the command.
func (l *locking) release(ctx context.Context, cmd *cobra.Command) {
	ctx, cancel := context.WithTimeout(ctx, min(l.timeout, l.ttl))
	defer cancel()
	if err := l.client.Revoke(ctx, l.lease); err != nil && kvclient.CodeOf(err) != kvclient.NotFound {
		cmd.PrintErrf("The lock may remain until its lease expires: %v\n", err)
	}
}
