package httpapi

import (
	"net/http"

	"go.uber.org/zap"
)

// audit logs a change of grants or keyspaces that has been saved, with the name of the certificate that has
// requested it. The name is empty without TLS.
func (a *API) audit(r *http.Request, what string, fields ...zap.Field) {
	a.cfg.Logger.Info(what, append(fields, zap.String("by", a.cfg.Security.HTTPCaller(r).Name))...)
}
