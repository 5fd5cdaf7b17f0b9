// controller runs the controllers of cert-manager that obtain ACME certificates for Ingresses and Gateways.
//
// cert-manager's own commands are nested modules that its release does not include, so this program starts its controllers
// instead. It has no leader election, metrics or webhook.
package main

import (
	"context"
	"flag"
	"log"
	"net"
	"time"

	"github.com/cert-manager/cert-manager/pkg/controller"
	"github.com/cert-manager/cert-manager/pkg/logs"
	"k8s.io/apimachinery/pkg/api/resource"

	// Each of these registers a controller or an issuer.
	_ "github.com/cert-manager/cert-manager/pkg/controller/acmechallenges"
	_ "github.com/cert-manager/cert-manager/pkg/controller/acmeorders"
	_ "github.com/cert-manager/cert-manager/pkg/controller/certificate-shim/gateways"
	_ "github.com/cert-manager/cert-manager/pkg/controller/certificate-shim/ingresses"
	_ "github.com/cert-manager/cert-manager/pkg/controller/certificaterequests/acme"
	_ "github.com/cert-manager/cert-manager/pkg/controller/certificaterequests/approver"
	_ "github.com/cert-manager/cert-manager/pkg/controller/certificates/issuing"
	_ "github.com/cert-manager/cert-manager/pkg/controller/certificates/keymanager"
	_ "github.com/cert-manager/cert-manager/pkg/controller/certificates/readiness"
	_ "github.com/cert-manager/cert-manager/pkg/controller/certificates/requestmanager"
	_ "github.com/cert-manager/cert-manager/pkg/controller/certificates/trigger"
	_ "github.com/cert-manager/cert-manager/pkg/controller/issuers"
	_ "github.com/cert-manager/cert-manager/pkg/issuer/acme"
)

func main() {
	var options controller.ContextOptions
	flag.StringVar(&options.Kubeconfig, "kubeconfig", "", "the path of the kubeconfig")
	flag.StringVar(&options.HTTP01SolverImage, "solver-image", "", "the image of acmesolver")
	nameserver := flag.String("nameserver", "", "IP:PORT of the DNS server for the self check, over TCP")
	flag.Parse()
	logs.InitLogs()

	// cert-manager's own option for a nameserver would use UDP.
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		return net.Dial("tcp", *nameserver)
	}}
	options.HTTP01SolverResourceRequestCPU = resource.MustParse("10m")
	options.HTTP01SolverResourceLimitsCPU = resource.MustParse("1")
	options.HTTP01SolverResourceRequestMemory = resource.MustParse("64Mi")
	options.HTTP01SolverResourceLimitsMemory = resource.MustParse("64Mi")
	options.EnableGatewayAPI = true
	options.DefaultIssuerKind = "Issuer"
	options.DefaultIssuerGroup = "cert-manager.io"
	options.MaxConcurrentChallenges = 10
	// Also the delay after a failed HTTP-01 self check.
	options.DNS01CheckRetryPeriod = time.Second
	options.CertificateRequestMinimumBackoffDuration = time.Hour
	options.CertificateRequestMaximumBackoffDuration = time.Hour

	ctx := logs.NewContext(context.Background(), logs.Log)
	factory := must(controller.NewContextFactory(ctx, options))
	stopped := make(chan error)
	for _, construct := range controller.Known() {
		loop := must(construct(factory))
		go func() { stopped <- loop.Run(2, ctx) }()
	}
	// The constructors have registered their informers by now.
	shared := must(factory.Build())
	shared.KubeSharedInformerFactory.Start(ctx.Done())
	shared.SharedInformerFactory.Start(ctx.Done())
	shared.HTTP01ResourceMetadataInformersFactory.Start(ctx.Done())
	shared.GWShared.Start(ctx.Done())
	log.Fatal("a controller stopped: ", <-stopped)
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
