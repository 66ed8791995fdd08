//go:build long

package packages

import (
	"encoding/pem"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/httpapi/access"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/node/security"
)

func writeFile(t *testing.T, content string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	require.NoError(t, os.WriteFile(path, []byte(content), 0o600))
	return path
}

// securedNodes starts a node with a secret, and returns the variables that give full access to it.
func securedNodes(t *testing.T) (nodes, obj) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "cluster.secret")
	_, err := security.Create(file)
	require.NoError(t, err)
	secrets, err := security.Read(file)
	require.NoError(t, err)
	n := ownNodes(t, cluster.Options{Nodes: 1, SecretFile: file})
	return n, obj{
		"ONCELOG_TARGETS":    n.Targets()[0] + ", " + n.Targets()[0],
		"ONCELOG_CA_FILE":    writeFile(t, string(secrets.APIAuthorities())),
		"ONCELOG_TOKEN_FILE": writeFile(t, secrets[0].RootToken()+"\r\n"),
		"ONCELOG_TOKEN":      "the-file-comes-first",
	}
}

// forward returns another address that leads to a node.
func forward(t *testing.T, node string) string {
	t.Helper()
	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", testenv.OwnAddr())
	require.NoError(t, err)
	t.Cleanup(func() { _ = listener.Close() })
	pipe := func(to, from net.Conn) {
		_, _ = io.Copy(to, from)
		_ = to.Close()
	}
	go func() {
		for client, err := listener.Accept(); err == nil; client, err = listener.Accept() {
			if server, err := new(net.Dialer).DialContext(t.Context(), "tcp", node); err == nil {
				go pipe(client, server)
				go pipe(server, client)
			}
		}
	}()
	return listener.Addr().String()
}

func TestCertificatesAndTokens(t *testing.T) {
	t.Parallel()
	n, env := securedNodes(t)
	limited, err := n.log.CreateToken(t.Context(), access.Settings{Name: "shop", Can: []access.Right{access.Publish}, Topics: []string{"order"}})
	require.NoError(t, err)
	other := httptest.NewTLSServer(nil)
	other.Close()
	otherCA := writeFile(t, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: other.Certificate().Raw})))

	for _, d := range drivers {
		t.Run(d.name, func(t *testing.T) {
			s := newScene(t, d, n)
			client := func(env obj, options with) object {
				t.Helper()
				options["timeout"] = (patience + time.Minute).Seconds() // so a call that retries doesn't return
				return s.driver.call("client", env, options).object()
			}
			client(env, with{"source": "shop"}).call("publish", s.name, obj{}).stores()
			require.Equal(t, "shop", n.events(t, s.name)[0].Source)
			// As on the command line, the scheme is optional, and the address needn't be in the certificate.
			client(env, with{"targets": forward(t, n.Nodes()[0].Addresses().HTTP)}).call("aggregate").ok()

			shop := client(obj{"ONCELOG_TOKEN": limited.Text}, with{"targets": n.Targets(), "ca_file": env["ONCELOG_CA_FILE"]})
			shop.call("publish", "order", obj{}).stores()
			shop.call("publish", s.name, obj{}).fails("Unauthorized", "")
			shop.call("aggregate").fails("Unauthorized", "")
			client(env, with{"token": "wrong"}).call("aggregate").fails("Unauthorized", "token")
			client(env, with{"ca_file": otherCA}).call("aggregate").fails("Unauthorized", "oncelog secret ca")
			client(obj{}, with{"targets": n.Targets()}).call("aggregate").fails("Unauthorized", "certificate")

			old, err := n.log.CreateToken(t.Context(), access.Settings{Name: s.name, Can: []access.Right{access.Publish}})
			require.NoError(t, err)
			file := writeFile(t, old.Text)
			renewed := client(obj{"ONCELOG_TOKEN_FILE": file}, with{"targets": n.Targets(), "ca_file": env["ONCELOG_CA_FILE"]})
			renewed.call("publish", "order", obj{}).stores()
			_, err = n.log.RevokeToken(t.Context(), old.ID)
			require.NoError(t, err)
			renewed.call("publish", "order", obj{}).fails("Unauthorized", "token")
			require.NoError(t, os.WriteFile(file, []byte(limited.Text), 0o600))
			renewed.call("publish", "order", obj{}).stores()
		})
	}
}

func TestTheAdviceForACompanysCAWorks(t *testing.T) {
	t.Parallel()
	proxy := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, `{"status":"stored"}`)
	}))
	defer proxy.Close()
	ca := writeFile(t, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: proxy.Certificate().Raw})))
	for language, args := range map[string][]string{
		"python": {"-c", `import oncelog
try: print(oncelog.Client(timeout=60).publish("order", {}).status)
except oncelog.Unauthorized as error: print(error)`},
		"node": {"--input-type=module", "--eval", `import { Client } from "../../../../httpapi/typescript/dist/index.js";
console.log(await new Client({ timeout: 60 }).publish("order", {}).then((receipt) => receipt.status, String));`},
	} {
		publish := func(variable string) string {
			return run(t, "", environment("ONCELOG_TARGETS="+proxy.URL, variable+"="+ca), append([]string{program(t, language)}, args...)...)
		}
		advice := regexp.MustCompile(`name that CA in (\w+)`).FindStringSubmatch(publish("ONCELOG_CA_FILE"))
		require.NotNil(t, advice)
		require.Equal(t, "stored\n", publish(advice[1]))
	}
}

func TestAProxySeesTheVersionAndItsRedirectIsNamed(t *testing.T) {
	each(t, func(s *scene) {
		s.front.set(func(w http.ResponseWriter, r *http.Request, _ http.Handler) {
			http.Redirect(w, r, "https://127.0.0.1/"+r.UserAgent(), http.StatusPermanentRedirect)
		})
		message := s.log.call("publish", s.name, obj{}).fails("Invalid", "redirects to https://127.0.0.1/oncelog-").Message
		version := regexp.MustCompile(`oncelog-\w+/([^:]+)`).FindStringSubmatch(message)[1]
		require.Contains(s, document(s.T, "httpapi/python/pyproject.toml"), text("version = %q", version))
		require.Contains(s, document(s.T, "httpapi/typescript/package.json"), text(`"version": %q`, version))
	})
}

func TestMistakesInTheSettings(t *testing.T) {
	each(t, func(s *scene) {
		for message, options := range map[string]with{
			"targets is empty":   {"targets": []string{}},
			"not a base URL":     {"targets": "ftp://127.0.0.1"},
			"99999":              {"targets": "127.0.0.1:99999"},
			"user or a password": {"targets": "http://me:hidden@127.0.0.1"},
			"timeout":            {"timeout": 0},
			"one line":           {"token": "hidden\nhidden"},
			"cluster's secret":   {"token": "oncelog_secret_hidden"},
			"missing.crt":        {"ca_file": "missing.crt"},
			"oncelog secret ca":  {"ca_file": writeFile(s.T, "text")},
		} {
			require.NotContains(s, s.driver.call("client", obj{}, options).fails("Invalid", message).Message, "hidden")
		}
		failed := s.driver.call("client", obj{"ONCELOG_TOKEN_FILE": "hidden"}).fails("Invalid", "ONCELOG_TOKEN_FILE")
		require.NotContains(s, failed.Message, "hidden")
	})
}
