package security

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"math/big"
	"strings"
	"time"
)

// APIAuthorities returns the certificates that clients use to verify the HTTP API, in PEM format.
// They are public.
func (s Secrets) APIAuthorities() []byte {
	var out []byte
	for i := range s {
		block := &pem.Block{Type: "CERTIFICATE", Bytes: s[i].authority(apiAuthorityInfo).certificate.Raw}
		out = append(out, pem.EncodeToMemory(block)...)
	}
	return out
}

// These times disable expiry, because a node's clock may be wrong by decades (RFC 5280, 4.1.2.5).
var (
	beginOfTime = time.Unix(0, 0)
	endOfTime   = time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC)
)

// authority signs certificates.
type authority struct {
	certificate *x509.Certificate
	key         *ecdsa.PrivateKey
}

// authority returns the authority for an info. Each call returns the same one.
func (s Secret) authority(info string) authority {
	key := s.authorityKey(info)
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: strings.TrimSuffix(info, " 1") + " " + s.ID()},
		NotBefore: beginOfTime, NotAfter: endOfTime,
		IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true, KeyUsage: x509.KeyUsageCertSign,
	}
	// Without a source of random numbers, the signature is always the same (RFC 6979).
	return authority{signed(x509.CreateCertificate(nil, template, template, key.Public(), key)), key}
}

// authorityKey derives a key for P-256. About one in 2³² numbers isn't a valid key. In that case,
// it tries the next number.
func (s Secret) authorityKey(info string) *ecdsa.PrivateKey {
	for n := 0; ; n++ {
		key, err := ecdsa.ParseRawPrivateKey(elliptic.P256(), s.derive(fmt.Sprintf("%s %d", info, n)))
		if err == nil {
			return key
		}
	}
}

// issue returns a certificate with a new key. template contains its names and validity period, and
// what it may be used for.
func (a authority) issue(template *x509.Certificate) *tls.Certificate {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		panic(err) // The system's random numbers never fail.
	}
	template.KeyUsage = x509.KeyUsageDigitalSignature
	leaf := signed(x509.CreateCertificate(rand.Reader, template, a.certificate, key.Public(), a.key))
	return &tls.Certificate{Certificate: [][]byte{leaf.Raw}, PrivateKey: key, Leaf: leaf}
}

// signed returns a certificate that this package has just created. An error would mean that the
// template is invalid.
func signed(der []byte, err error) *x509.Certificate {
	if err != nil {
		panic(err)
	}
	c, err := x509.ParseCertificate(der)
	if err != nil {
		panic(err)
	}
	return c
}

// nodeName is the name in the certificates of all nodes. Nodes authenticate each other by the
// secret, not by name or address.
const nodeName = "node.oncelog.internal"

// nodeTLS returns the configuration for both sides of connections between nodes.
func (s Secrets) nodeTLS() *tls.Config {
	accepted := x509.NewCertPool()
	for i := range s {
		accepted.AddCert(s[i].authority(nodeAuthorityInfo).certificate)
	}
	own := s[0].authority(nodeAuthorityInfo).issue(&x509.Certificate{
		DNSNames: []string{nodeName}, NotBefore: beginOfTime, NotAfter: endOfTime,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	})
	return &tls.Config{
		MinVersion: tls.VersionTLS13, SessionTicketsDisabled: true, Certificates: []tls.Certificate{*own},
		ServerName: nodeName, RootCAs: accepted, ClientCAs: accepted, ClientAuth: tls.RequireAndVerifyClientCert,
		// A new connection would otherwise split the probe for a wrong MTU into small packets.
		DynamicRecordSizingDisabled: true,
	}
}
