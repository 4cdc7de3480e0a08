import '../../../tools/all-variants.ts'
import '../../slow/upgrades/old-clients.test.ts'
