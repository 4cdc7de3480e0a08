import '../../../tools/all-variants.ts'
import '../../slow/languages/python/distribution.test.ts'
