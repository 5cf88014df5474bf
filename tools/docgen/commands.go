// Package docgen (internal) generates the reference pages: docs/reference/commands.md from the tree of
// commands, and docs/reference/configuration.md from the configuration's structs, their defaults and the
// comments above their fields.
//
// `make docs` writes both pages; a test of cmd/shoal fails if one of them is out of date.
package docgen

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/shoal-kv/shoal/cli/man"
)

// Commands returns the page of all commands below root, in Markdown.
func Commands(root *cobra.Command) string {
	var w strings.Builder
	fmt.Fprintf(&w, "# Commands\n\n<!-- written by `make docs` out of cmd/shoal; what is changed here is lost -->\n\n")
	pages := man.Pages(root)
	for _, p := range pages {
		depth := strings.Count(p.CommandPath(), " ")
		fmt.Fprintf(&w, "%s- [`%s`](#%s) %s\n", strings.Repeat("  ", depth), p.CommandPath(), p.Name, p.Short)
	}
	for _, p := range pages {
		describe(&w, p)
	}
	return w.String()
}

func describe(w *strings.Builder, p man.Page) {
	fmt.Fprintf(w, "\n## %s\n\n%s\n", p.CommandPath(), p.Description)
	if p.Usage != "" {
		fmt.Fprintf(w, "\n```\n%s\n```\n", p.Usage)
	}
	if p.Examples != "" {
		fmt.Fprintf(w, "\nExamples:\n\n```\n%s\n```\n", p.Examples)
	}
	if len(p.Flags) > 0 {
		fmt.Fprintf(w, "\n| flag | default | meaning |\n|---|---|---|\n")
		for _, f := range p.Flags {
			fmt.Fprintf(w, "| `%s` | %s | %s |\n", f.Name, code(f.Default), cell(f.Meaning))
		}
	}
	for parent := p.Parent(); parent != nil; parent = parent.Parent() {
		if parent.HasAvailablePersistentFlags() {
			fmt.Fprintf(w, "\nThe flags of [`%s`](#%s) count here too.\n", parent.CommandPath(), man.PageName(parent))
			return
		}
	}
}

func code(s string) string {
	if s == "" {
		return ""
	}
	return "`" + s + "`"
}

// cell formats text for one cell of a table.
func cell(s string) string {
	return strings.ReplaceAll(strings.Join(strings.Fields(s), " "), "|", `\|`)
}
