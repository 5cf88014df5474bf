package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"slices"

	"github.com/pingcap/errors"
)

// result is what one run has measured.
type result struct {
	// Rate is in operations a second.
	Rate float64 `json:"rate"`
	// LeastShare is the operations of the slowest client, divided by the mean. Near 0, a client starves.
	LeastShare float64 `json:"least_share"`
}

// row has the run with the median rate of each system.
type row struct {
	Name    string `json:"name"`
	Clients int    `json:"clients"`
	Shoal   result `json:"shoal"`
	Etcd    result `json:"etcd"`
}

// table prints rows, each from a number of turns.
type table struct {
	turns int
	json  bool
}

func (t table) printHeader() {
	if !t.json {
		fmt.Printf("%-34s %8s %9s %9s %6s %s\n", "", "clients", "Shoal 1/s", "etcd 1/s", "ratio", "least shares")
	}
}

// printRow measures Shoal, which is system 0, and etcd in turns, and prints their medians.
func (t table) printRow(name string, clients int, measure func(system int) (result, error)) error {
	var results [2][]result
	for i := range 2 * t.turns {
		res, err := measure(i % 2)
		if err != nil {
			return errors.Annotate(err, name)
		}
		results[i%2] = append(results[i%2], res)
	}
	r := row{Name: name, Clients: clients, Shoal: median(results[0]), Etcd: median(results[1])}
	if t.json {
		return json.NewEncoder(os.Stdout).Encode(r)
	}
	fmt.Printf("%-34s %8d %9.0f %9.0f %6.2f %6.2f %5.2f\n",
		name, clients, r.Shoal.Rate, r.Etcd.Rate, r.Shoal.Rate/r.Etcd.Rate, r.Shoal.LeastShare, r.Etcd.LeastShare)
	return nil
}

func median(results []result) result {
	slices.SortFunc(results, func(a, b result) int { return cmp.Compare(a.Rate, b.Rate) })
	return results[len(results)/2]
}
