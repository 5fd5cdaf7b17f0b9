// acmesolver runs cert-manager's HTTP-01 solver, with the flags that cert-manager gives its solver pods.
package main

import (
	"flag"
	"log"

	"github.com/cert-manager/cert-manager/pkg/issuer/acme/http/solver"
	"k8s.io/klog/v2"
)

func main() {
	var server solver.HTTP01Solver
	flag.IntVar(&server.ListenPort, "listen-port", 0, "the port to serve on")
	flag.StringVar(&server.Domain, "domain", "", "the host being validated")
	flag.StringVar(&server.Token, "token", "", "the challenge's token")
	flag.StringVar(&server.Key, "key", "", "the key authorization")
	flag.Parse()
	log.Fatal(server.Listen(klog.Background()))
}
