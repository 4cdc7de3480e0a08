// The groups of steps. Each begins with new machines, so it can run alone, and its failure does not affect the next.

import { join } from 'node:path'
import { adoptWithoutTokens, adoptWithTokens, moveFromNpm } from './groups/adoption.ts'
import { checkBucket } from './groups/bucket.ts'
import { checkCertificates, checkExpiry } from './groups/certificates.ts'
import { checkChosenFiles } from './groups/chosen-files.ts'
import { checkDeployments } from './groups/deployments.ts'
import { checkDisks } from './groups/disks.ts'
import { repeatEarlierRestores } from './groups/earlier-restores.ts'
import { checkEmergencies, checkQuietFullDisk } from './groups/emergencies.ts'
import { checkFaults } from './groups/faults.ts'
import { checkLostMachines, checkLostMajority, checkRestores } from './groups/going-back.ts'
import { checkHardened } from './groups/hardened.ts'
import { checkInstallerGoesBack, checkInstallerSecrets } from './groups/installer.ts'
import { checkFailingSteps, checkInstall, checkSecondService, checkUpgrade } from './groups/installing.ts'
import { interruptions } from './groups/interruptions.ts'
import { checkSignedListener } from './groups/listener.ts'
import { checkNewDump, checkOldDump, checkWrongWrite } from './groups/listener-databases.ts'
import { checkCopies, checkEmptyDisks, checkLostData } from './groups/lost-data.ts'
import { checkComingAndGoing, checkGrowing, checkReplacement } from './groups/members.ts'
import { checkMistakes } from './groups/mistakes.ts'
import { checkArchive, checkNpm } from './groups/packages.ts'
import { checkRedirects } from './groups/redirects.ts'
import { checkRotations } from './groups/secrets.ts'
import { checkStoppingAll } from './groups/stopping-all.ts'
import { followTutorial } from './groups/tutorial.ts'
import { Machine } from './machines/machine.ts'
import { Operator } from './machines/operator.ts'
import { npmPackage } from './machines/releases.ts'
import { createSite, startHaproxy } from './machines/site.ts'
import { type Group, type Machines, World } from './world.ts'

const groups: Readonly<Record<string, Group>> = {
  'From empty machines to production': followTutorial,
  'Hardened machines': checkHardened,
  'Install and change settings': checkInstall,
  'Steps that fail': checkFailingSteps,
  'A second service': checkSecondService,
  'Upgrade and remove': checkUpgrade,
  'Stops, hangs and a power failure': checkFaults,
  'Rotate tokens and the secret': checkRotations,
  'A signed listener': checkSignedListener,
  Troubleshooting: checkEmergencies,
  'Troubleshooting in a quiet cluster': checkQuietFullDisk,
  'Listeners: undo a wrong write': checkWrongWrite,
  'Listeners: a dump that is too old': checkOldDump,
  'Listeners: a dump that is too new': checkNewDump,
  'Redirect to the leader': checkRedirects,
  'Use certificates': checkCertificates,
  'Expired certificates': checkExpiry,
  'Replace a machine': checkReplacement,
  'Grow and shrink': checkGrowing,
  'Machines that come and go': checkComingAndGoing,
  Deploy: checkDeployments,
  'Restore and undo': checkRestores,
  'Lose the majority': checkLostMajority,
  'Lose all machines': checkLostMachines,
  'Repeat the restores of the previous release': repeatEarlierRestores,
  'Lose all data disks': checkEmptyDisks,
  'Copies of every minute': checkCopies,
  'Copies in a bucket': checkBucket,
  'Send only the needed files': (world) => checkChosenFiles(world, 'present'),
  'Send only the needed files to the previous release': (world) => checkChosenFiles(world, 'previous'),
  ...interruptions,
  'Adopt, upgrade and roll back': adoptWithTokens,
  'Adopt a cluster without tokens': adoptWithoutTokens,
  'Stop all nodes and upgrade': checkStoppingAll,
  'The installer: from npm to the deb': moveFromNpm,
  'The installer: secrets': checkInstallerSecrets,
  'The installer: going back': checkInstallerGoesBack,
  'The installer: mistakes': checkMistakes,
  'The installer: a disk that mounts late': checkDisks,
  'The installer: lost data disks': checkLostData,
  'The archive': checkArchive,
  'The npm package': checkNpm,
}

export const titles = Object.keys(groups)

interface Places {
  /** Debian without Node.js. */
  readonly image: string
  /** Debian with its own Node.js, for n6. */
  readonly imageWithNode: string
  /** Debian with fish and tcsh, for the hardened machines. */
  readonly imageWithShells: string
  /** Holds the packages, and gets the disks of the machines. */
  readonly directory: string
}

/** Returns the titles of the groups that have failed. */
export async function runGroups(places: Places, chosen: readonly string[]): Promise<readonly string[]> {
  const { image, imageWithNode, imageWithShells, directory } = places
  const site = await createSite(image, directory)
  const operator = await Operator.start(image, directory)
  await operator.install(join(directory, npmPackage))
  await startHaproxy(site)
  const failed: string[] = []
  for (const title of chosen) {
    console.log(title)
    const usual = title === 'Hardened machines' ? imageWithShells : image
    const machine = (number: number) => new Machine({ ...site, image: number === 6 ? imageWithNode : usual }, number)
    const machines: Machines = [machine(1), machine(2), machine(3), machine(4), machine(5), machine(6)]
    const world = await World.open(operator, machines, directory)
    try {
      await world.step('The whole group', async () => await groups[title]?.(world))
    } catch (error) {
      await world.explain()
      console.error(error)
      failed.push(title)
    } finally {
      await world.close()
    }
  }
  return failed
}
