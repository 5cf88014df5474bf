package process

import (
	"slices"
	"strings"
)

// Readdress replaces addresses by others, like an administrator who edits the configuration of all processes.
// Each process reads it at its next start.
func (c *Cluster) Readdress(moved map[string]string) {
	var pairs []string
	for from, to := range moved { // order-free: no address is part of another
		pairs = append(pairs, from, to)
	}
	replace := strings.NewReplacer(pairs...)
	lists := [][]string{c.pd, c.Addrs, c.Status}
	for _, p := range slices.Concat(c.Schedulers, c.Stores) {
		lists = append(lists, p.Args)
	}
	for _, list := range lists {
		for i := range list {
			list[i] = replace.Replace(list[i])
		}
	}
}
