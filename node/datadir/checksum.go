package datadir

import (
	"encoding/json"
	"fmt"
	"hash/crc32"
)

// identityFile is an identity with its checksum. Earlier versions ignore the checksum, and drop it
// when they write the file, so a file without one is valid.
type identityFile struct {
	Identity
	Checksum string `json:"crc32c,omitempty"`
}

// encodeIdentity returns the content of the identity file.
func encodeIdentity(s Identity) ([]byte, error) {
	plain, err := json.Marshal(s)
	if err != nil {
		return nil, err
	}
	sum, err := checksumOf(plain)
	if err != nil {
		return nil, err
	}
	data, err := json.MarshalIndent(identityFile{s, sum}, "", "  ")
	return append(data, '\n'), err
}

// decodeIdentity reverses encodeIdentity.
func decodeIdentity(data []byte) (Identity, error) {
	var f identityFile
	if err := json.Unmarshal(data, &f); err != nil || f.Checksum == "" {
		return f.Identity, err
	}
	sum, err := checksumOf(data)
	if err != nil {
		return f.Identity, err
	}
	if sum != f.Checksum {
		return f.Identity, fmt.Errorf("its checksum is %s instead of %.8s", sum, f.Checksum)
	}
	return f.Identity, nil
}

// checksumOf returns the CRC-32C of an identity's fields, as compact JSON sorted by name. It includes
// fields that this version doesn't know, so that a later version can add some. It leaves out
// differs_at, which an operator may reset.
func checksumOf(data []byte) (string, error) {
	var fields map[string]json.RawMessage
	if err := json.Unmarshal(data, &fields); err != nil {
		return "", err
	}
	delete(fields, "crc32c")
	delete(fields, "differs_at")
	sorted, err := json.Marshal(fields)
	return fmt.Sprintf("%08x", crc32.Checksum(sorted, crc32.MakeTable(crc32.Castagnoli))), err
}
