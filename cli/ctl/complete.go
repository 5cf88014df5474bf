package ctl

import (
	"context"
	"strconv"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/shoal-kv/shoal/cli/rowfile"
	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/scheduler/api"
)

// Completion with Tab, for the shells that `shoal completion` supports and for `shoal ctl shell`.

// flagValues are the possible values of flags, by flag name, where the list is short.
func flagValues() map[string][]string {
	return map[string][]string{
		"read-as":   form.KeyNames,
		"show-as":   form.KeyNames,
		"encoding":  form.Names,
		"format":    rowfile.Formats,
		"delimiter": rowfile.Delimiters,
		"output":    {string(asTable), string(asJSON)},
		"cf":        {"default", "lock", "write"},
		"by":        orderNames(),
		"kind":      api.OperatorKinds,
		"only":      {addPeerLimit, removePeerLimit},
	}
}

// offerFlagValues registers the completion of all flag values of a tree, with file names only for
// certificates. Cobra keeps these functions until the process ends, so a tree that runs just one line does
// not register them.
func offerFlagValues(cmd *cobra.Command) {
	values := flagValues()
	offer := func(f *pflag.Flag) {
		otherwise := cobra.ShellCompDirectiveNoFileComp
		if pdapi.IsSecurityFlag(f.Name) {
			otherwise = cobra.ShellCompDirectiveDefault
		}
		if err := cmd.RegisterFlagCompletionFunc(f.Name, cobra.FixedCompletions(values[f.Name], otherwise)); err != nil {
			panic(err) // the flag exists, and only this function registers completions
		}
	}
	cmd.LocalNonPersistentFlags().VisitAll(offer)
	cmd.PersistentFlags().VisitAll(offer)
	for _, sub := range cmd.Commands() {
		offerFlagValues(sub)
	}
}

// completeRowFile completes the names of files that export and import support.
func completeRowFile(_ *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
	if len(args) > 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	return rowfile.Extensions, cobra.ShellCompDirectiveFilterFileExt
}

// askBy is the time that Tab waits for a scheduler.
const askBy = time.Second

// offer returns the possible values of one argument, each optionally with a description after a tab.
type offer func(ctx context.Context, pd *pdapi.Client) ([]string, error)

// completion is cobra's type for a function that completes arguments.
type completion = func(cmd *cobra.Command, args []string, toComplete string) ([]string, cobra.ShellCompDirective)

// complete makes Tab offer the scheduler's answer for each argument. It offers nothing if the scheduler does
// not answer, and nothing for additional arguments.
func (o *options) complete(offers ...offer) completion {
	return func(cmd *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
		if len(args) >= len(offers) {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		return o.offered(cmd, offers[len(args)])
	}
}

// completeMany is complete for commands whose last argument can be repeated.
func (o *options) completeMany(offers ...offer) completion {
	return func(cmd *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
		return o.offered(cmd, offers[min(len(args), len(offers)-1)])
	}
}

func (o *options) offered(cmd *cobra.Command, what offer) ([]string, cobra.ShellCompDirective) {
	defer o.leave()
	pd, err := o.api()
	if err != nil {
		return nil, cobra.ShellCompDirectiveError
	}
	ctx, cancel := o.context(cmd)
	defer cancel()
	ctx, cancelSooner := context.WithTimeout(ctx, askBy)
	defer cancelSooner()
	list, err := what(ctx, pd)
	if err != nil {
		return nil, cobra.ShellCompDirectiveError
	}
	return list, cobra.ShellCompDirectiveNoFileComp
}

// words offers a fixed list.
func words(list ...string) offer {
	return func(context.Context, *pdapi.Client) ([]string, error) { return list, nil }
}

// storeIDs offers the ids of all stores, with their addresses.
func storeIDs(ctx context.Context, pd *pdapi.Client) (ids []string, err error) {
	stores, err := pd.Stores(ctx)
	for _, s := range stores {
		ids = append(ids, cobra.CompletionWithDesc(strconv.FormatUint(s.Store.Id, 10), s.Store.Address))
	}
	return ids, err
}

// maxOffered is the maximum number of regions that Tab offers.
const maxOffered = 1024

// regionIDs offers the ids of regions, with their first keys.
func regionIDs(ctx context.Context, pd *pdapi.Client) (ids []string, err error) {
	f, err := borderFormOf(ctx, pd, form.Auto)
	if err != nil {
		return nil, err
	}
	regions, err := pd.RegionsBetween(ctx, nil, nil, maxOffered)
	for _, r := range regions {
		ids = append(ids, cobra.CompletionWithDesc(strconv.FormatUint(r.ID, 10), "from "+f.show(r.StartKey, "'")))
	}
	return ids, err
}

// memberNames offers the names of the scheduler group's members.
func memberNames(ctx context.Context, pd *pdapi.Client) (names []string, err error) {
	group, err := pd.Members(ctx)
	for _, m := range group.Members {
		if m.Name != "" {
			names = append(names, m.Name)
		}
	}
	return names, err
}
