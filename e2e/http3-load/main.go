// Command http3-load generates the load of the HTTP/3 rows of `cargo xtask bench proxy`.
//
// It connects to 127.0.0.1, whatever the host of the URL, and fails at the first unexpected response.
package main

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"slices"
	"time"

	"github.com/quic-go/quic-go"
	"github.com/quic-go/quic-go/http3"
	"golang.org/x/sync/errgroup"
)

const bufferSize = 64 << 10

var (
	port            = flag.Int("port", 0, "the UDP port of the server")
	url             = flag.String("url", "", "the URL to request")
	certificateFile = flag.String("certificate", "", "the PEM file with the certificate to trust")
	bodyFile        = flag.String("body", "", "the file with the expected response body")
	connectionCount = flag.Int("connections", 1, "the number of connections")
	streamCount     = flag.Int("streams", 1, "the concurrent requests of each connection")
	duration        = flag.Duration("duration", 0, "how long to send requests; 0 keeps the connections idle")
)

func main() {
	flag.Parse()
	if err := run(); err != nil {
		log.Fatal(err)
	}
}

func run() error {
	client, err := newClient()
	if err != nil {
		return err
	}

	var connections []*http3.ClientConn
	for range *connectionCount {
		connection, err := client.connect()
		if err != nil {
			return err
		}
		// Otherwise the server would keep the connection, and resend packets during the next measurement.
		defer func() { _ = connection.CloseWithError(quic.ApplicationErrorCode(http3.ErrCodeNoError), "") }()
		connections = append(connections, connection)
	}

	if *duration == 0 {
		return client.stayIdle(connections)
	}
	return client.saturate(connections)
}

type client struct {
	tls     *tls.Config
	request *http.Request
	body    []byte
}

func newClient() (*client, error) {
	request, err := http.NewRequest(http.MethodGet, *url, nil)
	if err != nil {
		return nil, err
	}
	body, err := os.ReadFile(*bodyFile)
	if err != nil {
		return nil, err
	}
	certificate, err := os.ReadFile(*certificateFile)
	if err != nil {
		return nil, err
	}

	config := &tls.Config{
		ServerName:       request.URL.Hostname(),
		RootCAs:          x509.NewCertPool(),
		NextProtos:       []string{http3.NextProtoH3},
		CurvePreferences: []tls.CurveID{tls.X25519},
	}
	config.RootCAs.AppendCertsFromPEM(certificate)
	return &client{tls: config, request: request, body: body}, nil
}

func (c *client) connect() (*http3.ClientConn, error) {
	// The PINGs keep the first connections from timing out while a slow server accepts the last.
	config := &quic.Config{KeepAlivePeriod: 15 * time.Second}
	connection, err := quic.DialAddr(context.Background(), fmt.Sprintf("127.0.0.1:%d", *port), c.tls, config)
	if err != nil {
		return nil, err
	}

	// Go cannot restrict the cipher suites of TLS 1.3.
	if suite := connection.ConnectionState().TLS.CipherSuite; suite != tls.TLS_AES_128_GCM_SHA256 {
		return nil, fmt.Errorf("the server chose %s", tls.CipherSuiteName(suite))
	}
	transport := http3.Transport{DisableCompression: true}
	return transport.NewClientConn(connection), nil
}

// get sends one request, and compares the response body with the expected one through buffer.
func (c *client) get(connection *http3.ClientConn, buffer []byte) error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	response, err := connection.RoundTrip(c.request.WithContext(ctx))
	if err != nil {
		return err
	}
	defer func() { _ = response.Body.Close() }()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("the response has status %d", response.StatusCode)
	}

	expected := comparison{remaining: c.body}
	if _, err := io.CopyBuffer(&expected, response.Body, buffer); err != nil {
		return err
	}
	if len(expected.remaining) > 0 {
		return errors.New("the response body is too short")
	}
	return nil
}

// comparison is a writer that accepts only the remaining bytes.
type comparison struct {
	remaining []byte
}

func (c *comparison) Write(data []byte) (int, error) {
	remaining, found := bytes.CutPrefix(c.remaining, data)
	if !found {
		return 0, errors.New("the response body differs from the expected one")
	}
	c.remaining = remaining
	return len(data), nil
}

// saturate prints the number of requests, and the elapsed time and the p99 latency in microseconds.
func (c *client) saturate(connections []*http3.ClientConn) error {
	began := time.Now()
	latencies := make([][]time.Duration, len(connections)**streamCount)
	var group errgroup.Group
	for stream := range latencies {
		group.Go(func() error {
			buffer := make([]byte, bufferSize)
			for time.Since(began) < *duration {
				sent := time.Now()
				if err := c.get(connections[stream%len(connections)], buffer); err != nil {
					return err
				}
				latencies[stream] = append(latencies[stream], time.Since(sent))
			}
			return nil
		})
	}
	if err := group.Wait(); err != nil {
		return err
	}
	elapsed := time.Since(began)

	all := slices.Concat(latencies...)
	slices.Sort(all)
	fmt.Println(len(all), elapsed.Microseconds(), all[len(all)*99/100].Microseconds())
	return nil
}

// stayIdle sends one request on each connection, prints a line, and waits for the end of standard input.
func (c *client) stayIdle(connections []*http3.ClientConn) error {
	buffer := make([]byte, bufferSize)
	for _, connection := range connections {
		if err := c.get(connection, buffer); err != nil {
			return err
		}
	}

	fmt.Println("idle")
	if _, err := io.Copy(io.Discard, os.Stdin); err != nil {
		return err
	}

	for _, connection := range connections {
		if err := context.Cause(connection.Context()); err != nil {
			return fmt.Errorf("an idle connection was closed: %w", err)
		}
	}
	return nil
}
