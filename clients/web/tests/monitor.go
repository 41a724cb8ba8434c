// Follows a site with Go's own packages for transparency logs, as a stock monitor would.
//
//	monitor URL VERIFIER-KEY EARLIER-NOTE INDEX LEAF-HASH
//
// It checks the signatures of the site's checkpoint and of an earlier one, that the first extends the
// second, and that it has the leaf. Then it prints the size.
package main

import (
	"encoding/hex"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"strconv"
	"strings"

	"golang.org/x/mod/sumdb/note"
	"golang.org/x/mod/sumdb/tlog"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

// A site is its address. It implements tlog.TileReader.
type site string

// get returns nil if the site lacks the file.
func (s site) get(name string) []byte {
	response := must(http.Get(string(s) + name))
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return nil
	}
	return must(io.ReadAll(response.Body))
}

func (site) Height() int { return 8 }

func (site) SaveTiles([]tlog.Tile, [][]byte) {}

func (s site) ReadTiles(tiles []tlog.Tile) ([][]byte, error) {
	// C2SP leaves the height out of the path.
	get := func(tile tlog.Tile) []byte { return s.get(strings.Replace(tile.Path(), "/8/", "/", 1)) }
	var contents [][]byte
	for _, tile := range tiles {
		bytes := get(tile)
		if bytes == nil {
			// Partial tiles may be deleted once the full one exists.
			bytes = get(tlog.Tile{H: tile.H, L: tile.L, N: tile.N, W: 256})[:tile.W*tlog.HashSize]
		}
		contents = append(contents, bytes)
	}
	return contents, nil
}

func open(file []byte, key note.Verifier) tlog.Tree {
	lines := strings.Split(must(note.Open(file, note.VerifierList(key))).Text, "\n")
	if len(lines) != 4 || lines[0] != key.Name() {
		log.Fatalf("not a checkpoint of %s: %q", key.Name(), lines)
	}
	return tlog.Tree{N: must(strconv.ParseInt(lines[1], 10, 64)), Hash: must(tlog.ParseHash(lines[2]))}
}

func main() {
	server, key := site(os.Args[1]), must(note.NewVerifier(os.Args[2]))
	tree, old := open(server.get("checkpoint"), key), open([]byte(os.Args[3]), key)
	hashes := tlog.TileHashReader(tree, server)
	check(tlog.CheckTree(must(tlog.ProveTree(tree.N, old.N, hashes)), tree.N, tree.Hash, old.N, old.Hash))

	index := must(strconv.ParseInt(os.Args[4], 10, 64))
	var leaf tlog.Hash
	copy(leaf[:], must(hex.DecodeString(os.Args[5])))
	check(tlog.CheckRecord(must(tlog.ProveRecord(tree.N, index, hashes)), tree.N, tree.Hash, index, leaf))

	// Whoever holds the earlier checkpoint still finds its tiles.
	must(tlog.TreeHash(old.N, tlog.TileHashReader(old, server)))
	fmt.Println(tree.N)
}
