// lowdb behind three commands: `lowdb.mjs open`, `commit` and `read`.
//
// npm install lowdb
import { readFileSync } from 'node:fs'
import { JSONFilePreset } from 'lowdb/node'

const store = await JSONFilePreset('store.json', {})
if (process.argv[2] === 'commit') {
  for (const line of readFileSync(0, 'utf8').split('\n').filter(Boolean)) {
    const [key, value] = line.split(' ')
    if (value) store.data[key] = value
    else delete store.data[key]
  }
  await store.write()
} else if (process.argv[2] === 'read') {
  for (const [key, value] of Object.entries(store.data)) console.log(key, value)
}
