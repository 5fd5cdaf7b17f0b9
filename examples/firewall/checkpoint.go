// This file lets a caller pause or abort an inspection. Coraza has no API for that, but it asks its logger for a debug
// event before it applies a rule to a value, even if debug logging is off.

package main

import (
	"fmt"
	"io"

	"github.com/corazawaf/coraza/v3/debuglog"
	"github.com/corazawaf/coraza/v3/types"
)

// checkpointLogger calls a function before each debug event. Each transaction derives its own from that of the WAF.
type checkpointLogger struct {
	debuglog.Logger
	checkpoint func()
}

func (l *checkpointLogger) Debug() debuglog.Event {
	if l.checkpoint != nil {
		l.checkpoint()
	}
	return l.Logger.Debug()
}

func (l *checkpointLogger) With(fields ...debuglog.ContextField) debuglog.Logger {
	return &checkpointLogger{l.Logger.With(fields...), l.checkpoint}
}

func (l *checkpointLogger) WithLevel(level debuglog.Level) debuglog.Logger {
	return &checkpointLogger{l.Logger.WithLevel(level), l.checkpoint}
}

func (l *checkpointLogger) WithOutput(output io.Writer) debuglog.Logger {
	return &checkpointLogger{l.Logger.WithOutput(output), l.checkpoint}
}

// abort is the value of the panic that leaves Coraza's rule loop. A transaction can still be closed after a panic.
type abort struct{ cause error }

// withCheckpoints runs work, and calls checkpoint between the steps of tx. If checkpoint returns an error, work is
// aborted and that error is returned. Any other panic also becomes an error, so that one request cannot end the process.
// The WAF of tx must have a checkpointLogger.
func withCheckpoints(tx types.Transaction, checkpoint func() error, work func() error) (err error) {
	isWorking := true
	tx.DebugLogger().(*checkpointLogger).checkpoint = func() {
		if !isWorking {
			return
		}
		if cause := checkpoint(); cause != nil {
			panic(abort{cause})
		}
	}

	defer func() {
		isWorking = false
		switch value := recover().(type) {
		case nil:
		case abort:
			err = value.cause
		default:
			err = fmt.Errorf("the inspection panicked: %v", value)
		}
	}()
	return work()
}
