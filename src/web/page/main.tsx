import { type JSX, render } from 'preact'
import { useEffect, useState } from 'preact/hooks'
import { ClusterPage } from './cluster.tsx'
import { Overview } from './overview.tsx'
import { readAddress } from './session.ts'
import './page.css'

function Page(): JSX.Element {
  const [cluster, setCluster] = useState(readAddress)
  useEffect(() => addEventListener('hashchange', () => setCluster(readAddress())), [])
  useEffect(() => {
    document.title = cluster ? `${cluster} · Holdfast` : 'Holdfast'
  }, [cluster])
  return (
    <>
      <header>
        <nav aria-label="Place">
          <a href="#clusters" aria-label="Holdfast: all clusters">
            <img src="/icon.svg" alt="" width="24" height="24" />
            Holdfast
          </a>
          {cluster && <span aria-current="page">{cluster}</span>}
        </nav>
      </header>
      <main>{cluster ? <ClusterPage key={cluster} name={cluster} /> : <Overview />}</main>
    </>
  )
}

render(<Page />, document.getElementById('page') ?? document.body)
