// Shop runs the loads of a shop against Shoal, PostgreSQL or MongoDB. tools/bench/shop.sh starts the servers
// and calls it. It is a module of its own, so that the peers' drivers stay out of Shoal's.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"
)

const usage = `usage: shop [flags] SYSTEM ADDRESS ACTION
       shop loads

SYSTEM is shoal, postgresql or mongodb. ACTION is fill, warm, check, or one of the loads, whose
figures are printed as JSON.
`

func main() {
	var t timing
	flag.DurationVar(&t.warmup, "warmup", time.Second, "how long a load runs before it is measured")
	flag.DurationVar(&t.duration, "duration", 3*time.Second, "how long it is measured")
	flag.Int64Var(&customers, "customers", customers, "the number of customers and of items, a multiple of 1000")
	servers := flag.String("servers", "", "the servers' process IDs, with spaces between them, for their CPU time")
	flag.Usage = func() { fmt.Fprint(os.Stderr, usage); flag.PrintDefaults() }
	flag.Parse()
	t.servers = strings.Fields(*servers)
	switch {
	case flag.NArg() == 1 && flag.Arg(0) == "loads":
		for _, l := range loads {
			fmt.Println(l.name())
		}
	case flag.NArg() != 3:
		flag.Usage()
		os.Exit(2)
	default:
		if err := act(context.Background(), flag.Arg(0), flag.Arg(1), flag.Arg(2), t); err != nil {
			fmt.Fprintf(os.Stderr, "%s, %s: %v\n", flag.Arg(0), flag.Arg(2), err)
			os.Exit(1)
		}
	}
}

var systems = map[string]func(ctx context.Context, address string) (shop, error){
	"shoal": openShoal, "postgresql": openPostgreSQL, "mongodb": openMongoDB,
}

func act(ctx context.Context, system, address, action string, t timing) error {
	if systems[system] == nil {
		return errors.New("there is no such system")
	}
	s, err := systems[system](ctx, address)
	if err != nil {
		return err
	}
	defer s.close()
	switch action {
	case "fill":
		return s.fill(ctx)
	case "warm":
		return warm(ctx, s)
	case "check":
		sums, err := s.totals(ctx)
		if err != nil {
			return err
		}
		return sums.check()
	}
	at := slices.IndexFunc(loads, func(l load) bool { return l.name() == action })
	if at < 0 {
		return errors.New("there is no such load: `shop loads` lists them")
	}
	result, err := measure(ctx, s, loads[at], t)
	if err != nil {
		return err
	}
	return json.NewEncoder(os.Stdout).Encode(result)
}
