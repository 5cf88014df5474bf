package daemon

import (
	"context"
	"time"

	systemd "github.com/coreos/go-systemd/v22/daemon"
	"go.uber.org/zap"
)

// Messages to systemd, over the socket in NOTIFY_SOCKET: the service is ready, the service is stopping, and,
// at the interval of WATCHDOG_USEC, the service still makes progress.
const (
	ready    = systemd.SdNotifyReady
	stopping = systemd.SdNotifyStopping
	alive    = systemd.SdNotifyWatchdog
)

// notify does nothing if systemd did not start the process or does not want messages.
func (d *Daemon) notify(state string) {
	if _, err := systemd.SdNotify(false, state); err != nil {
		d.Logger.Warn("systemd was not told", zap.String("state", state), zap.Error(err))
	}
}

// feedWatchdog reports to systemd twice per watchdog interval that the service works, until ctx ends. If a
// part of the service has been stuck for a whole interval, it sends nothing, and systemd ends the process. A
// new process may recover where this one would wait forever, for instance for a disk that does not answer.
func (d *Daemon) feedWatchdog(ctx context.Context, service Service) {
	interval, err := systemd.SdWatchdogEnabled(false)
	if err != nil {
		d.Logger.Warn("the watchdog's interval cannot be read; systemd will end this process", zap.Error(err))
		return
	}
	if interval <= 0 {
		return
	}
	ticker := time.NewTicker(interval / 2)
	defer ticker.Stop()
	for {
		if err := service.Stuck(interval); err != nil {
			d.Logger.Error("the "+d.Name+" is stuck; systemd's watchdog is not fed", zap.Error(err))
		} else {
			d.notify(alive)
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
	}
}
