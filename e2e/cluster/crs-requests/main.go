// Command crs-requests prints the request tests of the OWASP Core Rule Set as JSON lines, each with the decision of
// Coraza when it is called directly. Its argument is the file with the directives.
package main

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io/fs"
	"log"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"text/template"

	coreruleset "github.com/corazawaf/coraza-coreruleset/v4"
	"github.com/corazawaf/coraza-coreruleset/v4/tests"
	"github.com/corazawaf/coraza/v3"
	"go.yaml.in/yaml/v3"
)

type testFile struct {
	Rule  int `yaml:"rule_id"`
	Tests []struct {
		ID     int `yaml:"test_id"`
		Stages []struct{ Input input }
	}
}

// input is a request in the schema of the rule set's tests.
type input struct {
	Method, URI, Version, Data *string
	Headers                    map[string]string
	Autocomplete               *bool  `yaml:"autocomplete_headers"`
	Encoded                    string `yaml:"encoded_request"`
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func or[T any](value *T, fallback T) T {
	if value == nil {
		return fallback
	}
	return *value
}

// body expands the repetitions that long bodies are written with.
func (in input) body() string {
	data := or(in.Data, "")
	if !strings.Contains(data, "| repeat ") {
		return data
	}
	repeat := func(count int, text string) string { return strings.Repeat(text, count) }
	var expanded strings.Builder
	if err := must(template.New("").Funcs(template.FuncMap{"repeat": repeat}).Parse(data)).Execute(&expanded, nil); err != nil {
		log.Fatal(err)
	}
	return expanded.String()
}

// raw returns the request as it is sent.
func (in input) raw() string {
	if in.Encoded != "" {
		return string(must(base64.StdEncoding.DecodeString(in.Encoded)))
	}

	head := fmt.Sprintf("%s %s %s\r\n", or(in.Method, "GET"), or(in.URI, "/"), or(in.Version, "HTTP/1.1"))
	values := map[string]string{}
	for _, name := range slices.Sorted(maps.Keys(in.Headers)) {
		head += name + ": " + in.Headers[name] + "\r\n"
		values[strings.ToLower(name)] = in.Headers[name]
	}

	body := in.body()
	if strings.Contains(values["content-type"], "multipart/") {
		body = strings.ReplaceAll(strings.ReplaceAll(body, "\r\n", "\n"), "\n", "\r\n")
	}
	if body != "" && or(in.Autocomplete, true) {
		if _, isSet := values["content-type"]; !isSet {
			head += "Content-Type: application/x-www-form-urlencoded\r\n"
		}
		if _, isSet := values["content-length"]; !isSet {
			head += "Content-Length: " + strconv.Itoa(len(body)) + "\r\n"
		}
	}
	return head + "\r\n" + body
}

// isBlocked gives Coraza the request as it is written, without the checks of an HTTP server.
func isBlocked(waf coraza.WAF, raw string) bool {
	head, body, _ := strings.Cut(raw, "\r\n\r\n")
	lines := strings.Split(head, "\r\n")
	method, rest, _ := strings.Cut(lines[0], " ")
	uri, version := rest, ""
	if at := strings.LastIndex(rest, " "); at >= 0 {
		uri, version = rest[:at], rest[at+1:]
	}

	tx := waf.NewTransaction()
	defer tx.Close()
	tx.ProcessConnection("127.0.0.1", 1024, "127.0.0.1", 80)
	tx.ProcessURI(uri, method, version)
	for _, line := range lines[1:] {
		name, value, _ := strings.Cut(line, ":")
		tx.AddRequestHeader(name, strings.Trim(value, " \t"))
	}
	if tx.ProcessRequestHeaders() != nil {
		return true
	}
	if _, _, err := tx.WriteRequestBody([]byte(body)); err != nil {
		log.Fatal(err)
	}
	return must(tx.ProcessRequestBody()) != nil
}

func main() {
	rules := must(os.ReadFile(os.Args[1]))
	waf := must(coraza.NewWAF(coraza.NewWAFConfig().WithRootFS(coreruleset.FS).WithDirectives(string(rules))))
	output := json.NewEncoder(os.Stdout)
	for _, path := range must(fs.Glob(tests.FS, "REQUEST-*/*.y*ml")) {
		var file testFile
		if err := yaml.Unmarshal(must(tests.FS.ReadFile(path)), &file); err != nil {
			log.Fatalf("%s: %v", path, err)
		}
		for _, test := range file.Tests {
			for _, stage := range test.Stages {
				raw := stage.Input.raw()
				name := fmt.Sprintf("%d-%d", file.Rule, test.ID)
				if err := output.Encode(map[string]any{"name": name, "request": []byte(raw), "blocked": isBlocked(waf, raw)}); err != nil {
					log.Fatal(err)
				}
			}
		}
	}
}
