import '../../../tools/all-variants.ts'
import '../../slow/recorded/clusters.test.ts'
