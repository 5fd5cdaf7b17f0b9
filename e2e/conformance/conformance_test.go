// Package suite links the unmodified Gateway API conformance suite into one test binary, which `cargo xtask conformance` runs.
package suite

import (
	"testing"

	"sigs.k8s.io/gateway-api/conformance"
)

func TestConformance(t *testing.T) {
	options := conformance.DefaultOptions(t)
	// Each test creates its clients from this configuration. At the default rate, the tests mostly wait for their own rate limiter.
	options.RestConfig.QPS = 100
	options.RestConfig.Burst = 200
	conformance.RunConformanceWithOptions(t, options)
}
