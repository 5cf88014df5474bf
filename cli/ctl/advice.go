package ctl

import (
	"context"
	stderrors "errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/pingcap/errors"
	"github.com/spf13/cobra"

	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/rpc"
)

// errUnfinished means that a command stopped waiting, while the scheduler continues the work.
var errUnfinished = errors.New("the command stopped waiting (--timeout)")

// explain adds advice to an error that occurred within ctx. Only --verbose shows the libraries' own messages.
func (o *options) explain(ctx context.Context, err error) error {
	if err == nil || stderrors.Is(err, errUnfinished) {
		return err
	}
	if err = o.withAdvice(ctx, err); o.verbose {
		return err
	}
	return plainError{err}
}

func (o *options) withAdvice(ctx context.Context, err error) error {
	if cause := ctx.Err(); cause != nil && !stderrors.Is(err, cause) { // some errors do not name their cause
		err = fmt.Errorf("%w: %w", cause, err)
	}
	var refused *pdapi.Error
	late := stderrors.Is(err, context.DeadlineExceeded)
	why := lastRefusal(ctx)
	switch {
	case stderrors.As(err, &refused) && refused.NoStore():
		return errors.Errorf("the cluster has no store yet; start one with `shoal store --pd %s`", o.pd)
	case stderrors.Is(err, context.Canceled):
		return errors.Annotate(err, "interrupted")
	case late && why != "":
		return errors.Annotatef(err, "the stores have refused this for %v; the last reason: %s (--timeout waits longer)", o.timeout, why)
	case late:
		return errors.Annotatef(err,
			"no answer within %v; `shoal ctl --pd %s store` shows which stores are up, --timeout waits longer", o.timeout, o.pd)
	case errcode.OfAny(err) == errcode.KeyMode && o.keyspace == "":
		return fmt.Errorf("%w (--keyspace)", err)
	case errcode.LacksTTL(err.Error()):
		advice := "this cluster keeps no time to live; " +
			"its stores must be made with storage.enable-ttl = true in their configuration"
		if _, progress, found := strings.Cut(err.Error(), "; "); found { // the rows that an import has written
			advice += "; " + progress
		}
		return errors.New(advice)
	}
	return err
}

// undetermined annotates the error of a write with whether the write may have taken effect, unless the error
// is a store's final answer.
func undetermined(ctx context.Context, err error) error {
	inDoubt := errcode.Of(err) == errcode.Undetermined || stderrors.Is(err, context.DeadlineExceeded)
	if err == nil || (ctx.Err() == nil && !inDoubt) {
		return err
	}
	if wroteNothing(ctx) {
		return fmt.Errorf("%w; nothing was written", err)
	}
	return fmt.Errorf("%w; the write may have happened or not", err)
}

// unknown replaces the scheduler's error 404 by an error that names the command for listing the existing IDs.
func unknown(err error, what string, id uint64) error {
	var refused *pdapi.Error
	if stderrors.As(err, &refused) && refused.Code == http.StatusNotFound {
		return errors.Errorf("there is no %s %d; `shoal ctl %s` lists all", what, id, what)
	}
	return err
}

// onlySubcommands validates the arguments of a command that only groups others. Without arguments, such a
// command shows its help.
func onlySubcommands(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	hint := ""
	cmd.SuggestionsMinimumDistance = 2 // in letters; cobra sets its default only on another path
	if meant := Meant(cmd, args[0]); meant != "" {
		hint = fmt.Sprintf("did you mean `%s`? ", meant)
	} else if like := cmd.SuggestionsFor(args[0]); len(like) > 0 {
		hint = fmt.Sprintf("did you mean %s? ", strings.Join(like, " or "))
	}
	return errors.Errorf("unknown command %q for %q; %s`%s --help` lists all", args[0], cmd.CommandPath(), hint,
		cmd.CommandPath())
}

// help prints the command's help.
func help(cmd *cobra.Command, _ []string) error { return cmd.Help() }

// checkCertificate returns an error if the scheduler and this command refuse each other's certificates. A
// client of gRPC would retry until its timeout, and only then report the cause.
func (o *options) checkCertificate(ctx context.Context) error {
	pd, err := o.api()
	if err != nil {
		return err
	}
	var refused *rpc.HandshakeError
	if _, err := pd.Members(ctx); stderrors.As(err, &refused) {
		return err
	}
	return nil
}
