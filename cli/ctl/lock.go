package ctl

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"time"

	"github.com/pingcap/errors"
	"github.com/spf13/cobra"

	"github.com/shoal-kv/shoal/cli/ctl/internal/guard"
	"github.com/shoal-kv/shoal/client/kvclient"
	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/internal/wait"
	"github.com/shoal-kv/shoal/proto/receipt"
)

const (
	// lockRetry is the pause after an error of an attempt to take a lock.
	lockRetry = 50 * time.Millisecond
	// lockFailed is the exit status if the lock was not taken in time, or was lost. It is EX_TEMPFAIL.
	lockFailed = 75
	// lockGuard is the name of the hidden command that runs the guard of a lock's command.
	lockGuard = "lock-guard"
)

// lockHolder matches the value that the command gives its lock.
var lockHolder = regexp.MustCompile(`^process \d+ on \S*$`)

// locking is a run of `shoal ctl lock`.
type locking struct {
	kv
	ttl, wait time.Duration
	client    *kvclient.Client
	// lease is nil between the end of a waiter's lease and the grant of the next one.
	lease *lockLease
}

func lockGuardCommand() *cobra.Command {
	return &cobra.Command{
		Use: lockGuard + " DESCRIPTOR", Short: "Supervise the command of `shoal ctl lock`", Hidden: true,
		Example: "  shoal ctl lock locks/report -- ./make-report.sh",
		Args:    cobra.ExactArgs(1), ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(_ *cobra.Command, args []string) error { return guard.Serve(args[0]) },
	}
}

func lockCommand(opts *options) *cobra.Command {
	l := &locking{kv: kv{options: opts, chosen: txnKeys}}
	cmd := &cobra.Command{
		Use:   "lock NAME -- COMMAND…",
		Short: "Run a command while holding a lock",
		Long: `Wait until the key NAME is absent, write it with a lease, and run a command. The
lease is renewed until the command and all processes that it has started have ended,
and is then revoked. It is the same lock as that of the HTTP gateway, and makes an
unused cluster hold transactions.

The command gets the fencing token in SHOAL_LOCK_TOKEN, and the ID of the lease in
SHOAL_LEASE. Signals are passed on to its processes, and its exit status is passed back.

If no renewal succeeds, the processes get SIGTERM after 70 % of the TTL, and SIGKILL
after 90 %, so they end before anybody else can get the lock. If the lease is revoked,
the key is changed, or this process is killed, they get SIGTERM at once, and SIGKILL a
fifth of the TTL later. The exit status is 75 if the lock was lost, or is still taken
after --wait.

Linux cannot end processes of other users (sudo), processes that hang in the kernel, or
work that a service does for the command (docker, systemd-run, ssh). If both this process
and its helper "lock-guard" are killed, only the command itself is killed. Other systems
signal and await only the command itself, which outlives this process. So let each write
check the token, with "if NAME version $SHOAL_LOCK_TOKEN" in "shoal ctl kv atomic".`,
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
		l.client = c
		if l.lease, err = grantLockLease(ctx, c, l.ttl, l.timeout); err != nil {
			return err
		}
		defer l.release(cmd)
		lock, err := l.acquire(cmd, name[0])
		if err != nil {
			return err
		}
		return l.runLocked(cmd, lock, args[1:])
	})
}

// acquire waits for the lock, and returns its row, whose version is the fencing token.
func (l *locking) acquire(cmd *cobra.Command, name []byte) (lock kvclient.Row, err error) {
	ctx, stop := l.interruptible(cmd)
	defer stop()
	waiting := ctx // it also ends with --wait
	if cmd.Flags().Changed("wait") {
		var cancel context.CancelFunc
		waiting, cancel = context.WithTimeout(ctx, l.wait)
		defer cancel()
	}
	attempt := func(how kvclient.Locking) (err error) {
		lock, err = l.try(ctx, name, how)
		return err
	}
	for waiter := l.client.NewLockWaiter(name); ; {
		last := waiting.Err() != nil
		if last { // the last attempt takes a free lock even if another waiter has the turn
			err = attempt(kvclient.Try)
		} else {
			err = waiter.Acquire(waiting, attempt)
		}
		if err == nil && ctx.Err() == nil {
			return lock, nil
		}
		switch errcode.Of(err) {
		case errcode.CheckFailed:
			err = errors.Errorf("the lock is taken, and the value of key '%s' names its holder", l.out.Show(name))
		case errcode.NotFound: // the lease has ended, and the next attempt makes a new one
			l.release(cmd)
		case errcode.Conflict, errcode.Throttled, errcode.Unavailable, errcode.Undetermined:
		default:
			return lock, err
		}
		switch {
		case ctx.Err() != nil:
			return lock, errLockInterrupted
		case last:
			return lock, statusError{errors.Annotate(err, "the command has not run"), lockFailed}
		}
		wait.Sleep(waiting, lockRetry)
	}
}

var errLockInterrupted = errors.NewNoStackError("interrupted; the command has not run")

// try makes one attempt to take the lock. After an outage it fails until a renewal has succeeded, because the
// guard would otherwise end the command at once.
func (l *locking) try(ctx context.Context, name []byte, how kvclient.Locking) (lock kvclient.Row, err error) {
	ctx, cancel := context.WithTimeout(ctx, l.timeout)
	defer cancel()
	if l.lease == nil {
		if l.lease, err = grantLockLease(ctx, l.client, l.ttl, l.timeout); err != nil {
			return lock, err
		}
	}
	host, _ := os.Hostname() // the host is only a hint for administrators
	holder := fmt.Appendf(nil, "process %d on %s", os.Getpid(), host)
	res, err := l.client.PutLock(ctx, name, holder, l.lease.id, how)
	if err != nil {
		return lock, err
	}
	if renewed, _ := l.lease.state(); guard.Age(renewed) >= l.ttl/2 {
		return lock, errcode.Errorf(errcode.Unavailable, "the lease cannot be renewed in time")
	}
	return res.Rows[0], nil
}

// runLocked runs the command while it watches the lock. The command's exit status counts only if the lock has
// lasted until the end.
func (l *locking) runLocked(cmd *cobra.Command, lock kvclient.Row, args []string) error {
	l.lease.watchLock(lock)
	res, err := guard.Run(&guard.Job{
		Args: args, Env: append(os.Environ(), "SHOAL_LOCK_TOKEN="+lock.Version, "SHOAL_LEASE="+l.lease.id.String()),
		Stdin: cmd.InOrStdin(), Stdout: cmd.OutOrStdout(), Stderr: cmd.ErrOrStderr(),
		TTL: l.ttl, Lease: l.lease.state, Serve: []string{"ctl", lockGuard},
	})
	if err != nil {
		return err
	}
	if res.Aborted {
		return statusError{errors.Annotate(l.lease.whyLost(), "the lock is lost, and the command was ended"), lockFailed}
	}
	// The allowance of renewals lets this read succeed in a throttled keyspace.
	if err := l.lease.checkLock(kvclient.WithSource(l.lease.alive, receipt.Renewal), lock); err != nil {
		cmd.PrintErrf("The command has ended in time, but the lock cannot be checked for a revocation: %v\n", err)
	}
	if _, lost := l.lease.state(); lost {
		err := errors.Annotatef(l.lease.whyLost(), "the command has ended with %s, but the lock is lost", res.Text)
		return statusError{err, lockFailed}
	}
	if res.Status != 0 {
		return statusError{errors.Errorf("%s: %s", args[0], res.Text), res.Status}
	}
	return nil
}

// release revokes the lease, if there is one. A failure does not change the exit status.
func (l *locking) release(cmd *cobra.Command) {
	if l.lease == nil {
		return
	}
	if err := l.lease.release(); err != nil {
		cmd.PrintErrf("The lock may remain until its lease expires: %v\n", err)
	}
	l.lease = nil
}
