package ctl

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/internal/form"
)

// securityChecklist prints the checklist for production. It returns an error unless all items pass.
func (o *options) securityChecklist(ctx context.Context, w io.Writer, pd *pdapi.Client) error {
	list, err := pd.Checklist(ctx)
	if err != nil {
		return err
	}
	var text strings.Builder
	failed := 0
	for _, c := range list.Checks {
		if c.Passed {
			fmt.Fprintf(&text, "ok    %s\n", c.Text)
			continue
		}
		failed++
		fmt.Fprintf(&text, "FAIL  %s\n      found: %s\n      do:    %s\n", c.Text, form.Printable(c.Found), o.commands(c.Do))
	}
	if o.output == asJSON {
		err = o.print(w, list, nil)
	} else {
		_, err = io.WriteString(w, text.String())
	}
	if err == nil && failed > 0 {
		return errors.Errorf("%d of %d items of the security checklist fail", failed, len(list.Checks))
	}
	return err
}
