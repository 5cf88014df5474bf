// Package util has no manners. // want nothing here
package util // want "package util"

import (
	"errors"
	"log"
	"log/slog"
)

var stdlog = log.Default() // want "package-level logger stdlog"

var named *slog.Logger // want "package-level logger named"

var errRude = errors.New("rude") // want "errors.New makes an error without a stack"

var n = 1

func init() { // want "func init"
	n++
}

type t struct{}

func (t) init() {}

func speak() {
	slog.Info("x") // want "slog.Info is a global logger"
	named.Info("x")
	t{}.init()
	if named.Info("x"); n > 0 { // want "a call hides"
		return
	}
	stdlog.Print(n, errors.Is(errRude, errRude))
}
