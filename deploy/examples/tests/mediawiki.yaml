# edge check mediawiki.yaml --expect tests/mediawiki.yaml
- {url: "http://wiki.example.com/wiki/Lamp", given: {Cache-Control: "s-maxage=18000"}, ttl: 5h}
# Editors and special pages bypass the cache, but styles do not.
- {url: "http://wiki.example.com/wiki/Lamp", headers: {Cookie: "wiki_session=a"}, bypass: true}
- {url: "http://wiki.example.com/wiki/Special:Random", bypass: true}
- {url: "http://wiki.example.com/load.php", headers: {Cookie: "wiki_session=a"}, bypass: false}
